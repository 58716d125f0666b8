// Writes a revision's files to the stack's project folder and to the overlay, and records what was written.

import { join } from 'node:path';
import { recordIntent } from '../../core/state/file-record.ts';
import type { OperationContext } from '../context.ts';
import { listLentFolders, recordMountRoots } from '../overlay/mount-roots.ts';
import { openOverlayRoot, type WriteOptions } from '../overlay/tracked-files.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { writePlaintext } from '../sops/plaintext.ts';
import { withBlobReader } from '../source/blob-reader.ts';
import { findConflictFault } from './conflicts.ts';
import { listReplacedMountPoints } from './mount-points.ts';
import { recordWritableFiles } from './ownership.ts';
import { planRetention } from './retention.ts';
import type { ResolvedStack } from './stack-mounts.ts';
import { areFilesWritten, describeFiles, getSavedDir, releaseIgnoredFiles } from './tracked-files.ts';
import { withholdWritableFiles } from './withheld-files.ts';
import { listWritablePaths } from './writable-paths.ts';

interface ProjectWriteOptions extends WriteOptions {
  /** Whether containers of another revision run until the deploy replaces them. */
  readonly hasOldContainers?: boolean;
}

export async function writeFiles(
  { deps, evaluator }: OperationContext,
  evaluated: EvaluatedStack,
  options: ProjectWriteOptions,
): Promise<void> {
  const { signal, onConflict, hasOldContainers = false, awaitsBackup } = options;
  const { files, store, state, settings, source } = deps;
  const { name } = evaluated;
  await recordMountRoots(deps, evaluated, signal);
  await releaseIgnoredFiles(deps, evaluated);
  const { emptied, folders, lost, ...retention } = planRetention(deps, evaluated, hasOldContainers);
  const { input, withheld } = withholdWritableFiles(deps, name, await describeFiles(deps, evaluated), awaitsBackup);
  const kept = { ...retention.kept, ...withheld };
  // Store the edits before repairing the files, so that the affected containers are recreated even after a crash.
  const edits = [
    ...(await evaluator.listEditedFiles(evaluated)),
    ...lost.map((path) => join(input.directory, path)),
    ...(await listReplacedMountPoints(deps, evaluated, input)),
  ];
  if (edits.length > 0) state.stack.editedFiles.put(name, edits);
  const before = Object.fromEntries(Object.entries(input.before).filter(([path]) => !Object.hasOwn(kept, path)));
  const lent = listLentFolders(deps, name);
  const writable = [
    ...(await listWritablePaths(evaluated, input.directory, signal)).map((mount) =>
      lent.some(({ path }) => path === mount.path) ? { ...mount, isShared: true } : mount,
    ),
    ...lent,
    ...folders.map((path) => ({ path, user: null, createsFolder: false })),
  ];
  store.putWritten(name, { ...recordIntent(before, input.files), ...kept });
  const written = await withBlobReader(source, (reader) =>
    files.materialize({
      ...input,
      ...reader,
      before,
      writable,
      saveTo: getSavedDir(settings.stateDir, name),
      onPartialWrite: (placed) => store.putWritten(name, { ...placed, ...kept }),
      ...(onConflict ? { onConflict } : {}),
      ...(signal ? { signal } : {}),
    }),
  );
  store.putWritten(name, { ...written, ...emptied, ...kept });
  await recordWritableFiles(deps, evaluated);
  await writePlaintext(deps, evaluated.resolved.desired);
  await openOverlayRoot(deps, name)?.write(evaluated, options);
  await files.ensureFolder(evaluated.resolved.desired.projectDir);
}

/** Finishes the write that has waited for the update's backup. The stored records tell what is left, also after a crash. */
export async function writeWithheldFiles(
  parent: OperationContext,
  subject: ResolvedStack,
  evaluate: () => Promise<EvaluatedStack>,
  signal: AbortSignal,
): Promise<void> {
  const { stack } = subject;
  const ctx = parent.forStack(stack);
  const { deps } = ctx;
  if (!ctx.runtimeFor(stack).usesProjectFolder) return;
  const isOverlayWritten = openOverlayRoot(deps, stack.name)?.isWritten(subject) ?? true;
  if (isOverlayWritten && areFilesWritten(deps, stack)) return;
  const evaluated = await evaluate();
  const { kept, emptied } = planRetention(deps, evaluated, true);
  if (isOverlayWritten && areFilesWritten(deps, stack, { ...kept, ...emptied })) return;
  // The service may have written since, for example when the backup stopped it.
  const conflict = await findConflictFault(deps, evaluated);
  if (conflict) throw conflict;
  await writeFiles(ctx, evaluated, { signal, hasOldContainers: true });
}
