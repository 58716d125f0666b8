// The deploy step that writes the revision's files to the stack's project folder.

import { join } from 'node:path';
import { findEditedMounts } from '../../../core/diff/mounts.ts';
import { parseLine } from '../../../core/state/file-record.ts';
import { planKey } from '../../../engine/cache.ts';
import type { Step, StepContext } from '../../../engine/step.ts';
import { addGenerationCopies } from '../../../state/data-generations.ts';
import type { State } from '../../../state/state.ts';
import type { OperationContext } from '../../context.ts';
import { assertUnblocked } from '../../guards/find-blocker.ts';
import { findConflictFault } from '../../mounted-files/conflicts.ts';
import { areWritableFilesRecorded } from '../../mounted-files/ownership.ts';
import { planRetention } from '../../mounted-files/retention.ts';
import { areFilesWritten } from '../../mounted-files/tracked-files.ts';
import { writeFiles } from '../../mounted-files/write-files.ts';
import { areMountRootsRecorded } from '../../overlay/mount-roots.ts';
import { openOverlayRoot } from '../../overlay/tracked-files.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { listMissingStandIns, writeStandIns } from '../../resolve/host-stand-ins.ts';
import { isPlaintextCurrent } from '../../sops/plaintext.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { type DeployRun, type DeployTarget, getEvaluation } from '../deploy-run.ts';

const withheldKey = planKey<true>('files-withheld');

/** `isBackupAhead` tells whether a later step backs the stack up. That step then calls `writeWithheldFiles`. */
export function materialize(
  run: DeployRun,
  isBackupAhead: (ctx: StepContext, stack: string) => Promise<boolean>,
): Step<DeployTarget> {
  return {
    name: 'materialize',
    title: 'write project files',
    touches: 'runtime',
    deadlineMs: 10 * 60_000,
    applicable: () => true,
    async check(ctx, { payload }) {
      const evaluated = await getEvaluation(run, ctx, payload.stack);
      const { deps } = run.ctx.forStack(evaluated.stack);
      // Every later step may start a container.
      assertUnblocked(deps, 'deploy-step', { stack: evaluated.name, desired: evaluated.resolved.desired });
      if (!run.ctx.runtimeFor(evaluated.stack).usesProjectFolder) return { satisfied: true };
      if (ctx.cache.get(withheldKey.at(payload.stack))) return { satisfied: true };
      if ((await listMissingStandIns(deps, evaluated.resolved.desired)).length > 0) return { satisfied: false };
      // A container that is missing has no change of its own for its edited files.
      const edited = evaluated.diff.changes.some(
        ({ cause, repair, service }) =>
          cause === 'file-edited' || (repair === 'create' && mountsEditedFiles(evaluated, service)),
      );
      // A fresh check follows the write, and leaves any new edit to the next reconcile.
      const folderExists = await deps.files.exists(evaluated.resolved.desired.projectDir);
      const { kept, emptied } = planRetention(deps, evaluated, true);
      const isRecorded =
        areFilesWritten(deps, evaluated.stack, { ...kept, ...emptied }) &&
        areWritableFilesRecorded(deps, evaluated) &&
        areMountRootsRecorded(deps, evaluated.resolved.desired);
      const isOverlayWritten = openOverlayRoot(deps, evaluated.name)?.isWritten(evaluated) ?? true;
      const isDecrypted = await isPlaintextCurrent(deps, evaluated.resolved.desired);
      return { satisfied: isRecorded && isDecrypted && isOverlayWritten && folderExists && (ctx.fresh || !edited) };
    },
    async execute(ctx, { payload }) {
      const evaluated = await getEvaluation(run, ctx, payload.stack);
      const stackCtx = run.ctx.forStack(evaluated.stack);
      const { deps } = stackCtx;
      // The service may have written since the plan was made.
      const conflict = await findConflictFault(deps, evaluated);
      if (conflict) throw conflict;
      await recordPreexistingFiles(stackCtx, evaluated);
      // Record the secret values for redaction before the decrypted files are written, because a running container
      // reads a changed file without being created again.
      if (deps.envelope && evaluated.resolved.desired.decrypted) await evaluated.resolved.keepSecrets(ctx.signal);
      const awaitsBackup = await isBackupAhead(ctx, payload.stack);
      await writeFiles(stackCtx, evaluated, { signal: ctx.signal, hasOldContainers: true, awaitsBackup });
      await writeStandIns(deps, evaluated.resolved.desired, ctx.signal);
      if (awaitsBackup) ctx.cache.set(withheldKey.at(payload.stack), true);
    },
  };
}

const mountsEditedFiles = ({ resolved, editedFiles = [] }: EvaluatedStack, name: string): boolean =>
  resolved.desired.services.some(
    (service) => service.name === name && findEditedMounts(service, editedFiles).length > 0,
  );

/**
 * Records which of the revision's files already exist although Windlass did not write them. If a service's file is
 * identical to git's, the write record cannot tell them apart later, and reverting a failed deploy would delete it.
 */
async function recordPreexistingFiles(
  { deps: { files, store, state, settings } }: OperationContext,
  evaluated: EvaluatedStack,
): Promise<void> {
  const { name, stack } = evaluated;
  // A failed first deploy is not reverted.
  if (!store.applied(name)) return state.stack.preexistingFiles.delete(name);
  const directory = getTreeDir(settings.stateDir, name);
  const written = store.written(name);
  const before = readPreexistingFiles(state, name);
  const paths = addGenerationCopies(stack.files, state.stack.generations.get(name)).map(({ path }) => path);
  // Assume that an uninspectable file exists. Keep the findings of earlier attempts, which have since been recorded
  // as written.
  const isPreexisting = async (path: string): Promise<boolean> =>
    parseLine(written[path] ?? '').facts === ''
      ? files.exists(join(directory, path)).catch(() => true)
      : before.has(path);
  // Calls that are made together cost a remote node one round trip.
  const results = await Promise.all(paths.map(isPreexisting));
  const found = paths.filter((_path, index) => results[index]);
  if (found.length > 0 || before.size > 0) state.stack.preexistingFiles.put(name, found);
}

const readPreexistingFiles = (state: State, stack: string): ReadonlySet<string> =>
  new Set(state.stack.preexistingFiles.get(stack) ?? []);

/**
 * Replaces a failed revision's files with the applied revision's, and keeps files that existed before. A file that the
 * service has changed is skipped without blocking the others. Returns the reason for each skipped file.
 */
export async function rewriteAppliedFiles(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
): Promise<readonly string[]> {
  const { store, state } = ctx.deps;
  const { name, stack } = evaluated;
  const wanted = new Set(addGenerationCopies(stack.files, state.stack.generations.get(name)).map(({ path }) => path));
  const found = readPreexistingFiles(state, name);
  const written = Object.entries(store.written(name)).filter(([path]) => wanted.has(path) || !found.has(path));
  store.putWritten(name, Object.fromEntries(written));
  const conflicts: string[] = [];
  await writeFiles(ctx.forStack(stack), evaluated, { onConflict: (_path, detail) => conflicts.push(detail) });
  state.stack.preexistingFiles.delete(name);
  return conflicts;
}

/** Removes the project files that were kept only for the old containers, which the deploy has now replaced. */
export async function removeRetainedFiles(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  signal: AbortSignal,
): Promise<void> {
  // The revision's own files are written already, so whatever is in their way now came later and fails no deploy.
  if (!areFilesWritten(ctx.deps, evaluated.stack)) await writeFiles(ctx, evaluated, { signal, onConflict: () => {} });
}
