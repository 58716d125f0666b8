// The deploy step that writes the revision's files to the stack's project folder.

import { join } from 'node:path';
import { parseLine, recordIntent } from '../../core/state/file-record.ts';
import type { Step } from '../../engine/step.ts';
import type { Store } from '../../ports/store.ts';
import { filesInPlace, generationOf } from '../archive/generations.ts';
import { type DeployRun, type DeployTarget, judgedOf } from '../deploy-run.ts';
import type { Judged } from '../evaluated-stack.ts';
import { findConflictFault } from '../mounted-files/conflicts.ts';
import { areWritableFilesRecorded, recordWritableFiles } from '../mounted-files/ownership.ts';
import { areWritten, describeFiles, savedDirOf } from '../mounted-files/tracked-files.ts';
import { listWritablePaths } from '../mounted-files/writable-paths.ts';
import { openOverlayRoot } from '../overlay/tracked-files.ts';
import { FILE_BYTES, treeDirOf } from '../resolve/paths.ts';
import { isPlaintextCurrent, writePlaintext } from '../sops/plaintext.ts';
import { editedKey } from '../survey.ts';

export function materialize(run: DeployRun): Step<DeployTarget> {
  const { files, store } = run.house;
  return {
    name: 'materialize',
    title: 'write project files',
    touches: 'runtime',
    deadlineMs: 10 * 60_000,
    applicable: () => true,
    async check(ctx, { payload }) {
      const evaluated = await judgedOf(run, ctx, payload.stack);
      const edited = evaluated.diff.changes.some((change) => change.cause === 'file-edited');
      // A fresh check follows the write, and leaves any new edit to the next reconcile.
      const folderExists = await files.exists(evaluated.resolved.desired.projectDir);
      const isRecorded = areWritten(store, evaluated.stack) && areWritableFilesRecorded(run.house, evaluated);
      const isOverlayWritten = openOverlayRoot(run.house, evaluated.name)?.isWritten(evaluated) ?? true;
      const isDecrypted = await isPlaintextCurrent(run.house, evaluated.resolved.desired);
      return { satisfied: isRecorded && isDecrypted && isOverlayWritten && folderExists && (ctx.fresh || !edited) };
    },
    async execute(ctx, { payload }) {
      const evaluated = await judgedOf(run, ctx, payload.stack);
      // The service may have written since the plan was made.
      const conflict = await findConflictFault(run.house, evaluated);
      if (conflict) throw conflict;
      await recordPreexistingFiles(run, evaluated);
      await writeFiles(run, evaluated, ctx.signal);
    },
  };
}

const foundKey = (stack: string): string => `found/${stack}`;

/**
 * Records which of the revision's files already exist although Windlass did not write them. If a service's file is
 * identical to git's, the write record cannot tell them apart later, and reverting a failed deploy would delete it.
 */
async function recordPreexistingFiles(
  { house: { files, store, settings } }: Pick<DeployRun, 'house'>,
  evaluated: Judged,
): Promise<void> {
  const { name, stack } = evaluated;
  // A failed first deploy is not reverted.
  if (!store.applied(name)) return store.deleteValue(foundKey(name));
  const directory = treeDirOf(settings.stateDir, name);
  const written = store.written(name);
  const before = readPreexistingFiles(store, name);
  const found: string[] = [];
  for (const { path } of filesInPlace(stack.files, generationOf(store, name))) {
    const isNew = parseLine(written[path] ?? '').facts === '';
    // Assume that an uninspectable file exists. Keep the findings of earlier attempts, which have since been recorded
    // as written.
    if (isNew ? await files.exists(join(directory, path)).catch(() => true) : before.has(path)) found.push(path);
  }
  if (found.length > 0 || before.size > 0) store.putValue(foundKey(name), found);
}

const readPreexistingFiles = (store: Store, stack: string): ReadonlySet<string> =>
  new Set((store.value(foundKey(stack)) as readonly string[] | undefined) ?? []);

/**
 * Replaces a failed revision's files with the applied revision's, and keeps files that existed before. A file that the
 * service has changed is skipped without blocking the others. Returns the reason for each skipped file.
 */
export async function writeFilesBack(
  run: Pick<DeployRun, 'house' | 'bench'>,
  evaluated: Judged,
): Promise<readonly string[]> {
  const { store } = run.house;
  const { name, stack } = evaluated;
  const wanted = new Set(filesInPlace(stack.files, generationOf(store, name)).map(({ path }) => path));
  const found = readPreexistingFiles(store, name);
  const written = Object.entries(store.written(name)).filter(([path]) => wanted.has(path) || !found.has(path));
  store.putWritten(name, Object.fromEntries(written));
  const conflicts: string[] = [];
  await writeFiles(run, evaluated, undefined, (_path, detail) => conflicts.push(detail));
  store.deleteValue(foundKey(name));
  return conflicts;
}

async function writeFiles(
  { house: deps, bench: ctx }: Pick<DeployRun, 'house' | 'bench'>,
  evaluated: Judged,
  signal?: AbortSignal,
  onConflict?: (path: string, detail: string) => void,
): Promise<void> {
  const { files, store, settings, source } = deps;
  const { name } = evaluated;
  // Store the edits before repairing the files, so that the affected containers are recreated even after a crash.
  const edits = await ctx.surveyor.edited(evaluated);
  if (edits.length > 0) store.putValue(editedKey(name), edits);
  const input = await describeFiles(deps, evaluated);
  const writable = await listWritablePaths(evaluated, input.directory, signal);
  store.putWritten(name, recordIntent(input.before, input.files));
  const written = await files.materialize({
    ...input,
    writable,
    saveTo: savedDirOf(settings.stateDir, name),
    read: (oid) => source.blob(oid, FILE_BYTES),
    cut: (placed) => store.putWritten(name, placed),
    ...(onConflict ? { left: onConflict } : {}),
    ...(signal ? { signal } : {}),
  });
  store.putWritten(name, written);
  await recordWritableFiles(deps, evaluated);
  await writePlaintext(deps, evaluated.resolved.desired);
  await openOverlayRoot(deps, name)?.write(evaluated, signal, onConflict);
  await files.ensureFolder(evaluated.resolved.desired.projectDir);
}
