// Reverts the project folder after a deploy that failed before it replaced any long-running service, as after a failed
// migration. Otherwise the old containers would see the failed revision's files through their bind mounts.
import { listProjectContainers } from '../../core/diff/containers.ts';
import { asFault } from '../../core/fault.ts';
import { listSources } from '../../core/state/desired.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { OperationContext } from '../context.ts';
import { areFilesWritten } from '../mounted-files/tracked-files.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { DeployRun } from './deploy-run.ts';
import { rewriteAppliedFiles } from './steps/materialize.ts';

/** The most conflicting files that one event lists. */
const MAX_FILES_SHOWN = 5;

/** Writes the applied revision's files again. A failure is reported as an event. */
export async function revertProjectFiles(run: DeployRun, name: string): Promise<void> {
  const evaluated = run.stacks.get(name);
  if (!evaluated || !run.ctx.runtimeFor(evaluated.stack).usesProjectFolder) return;
  const ctx = run.ctx.forStack(name);
  const { deps } = ctx;
  const { store } = deps;
  const { commit } = evaluated.snapshot.revision;
  const applied = store.applied(name);
  const attempt = store.attempt(name);
  if (!applied || (attempt?.touched && attempt.converged)) return;
  const [failed, running] = [
    `the failed revision ${commit.slice(0, 7)}`,
    `the running revision ${applied.revision.slice(0, 7)}`,
  ];
  const emitWarning = (message: string): void => {
    publishEvent(deps, { stack: name, level: 'warning', reason: 'FilesAhead', message, revision: commit });
  };
  try {
    const snapshot = await ctx.reader.read(applied.revision);
    const stack = snapshot.fleet.stacks.get(name);
    if (stack && areFilesWritten(deps, stack)) return;
    const index = attempt?.touched ? await ctx.observer.observeStacks([evaluated.resolved.desired]) : evaluated.index;
    const before = await ctx.evaluator.evaluateStack(name, snapshot, index, { keepsValues: true });
    if (before.kind !== 'evaluated')
      throw before.kind === 'refused' ? before.fault : new Error('the stack is invalid at that revision');
    if (attempt?.touched && hasReplacedServers(before, evaluated)) return;
    const exposed = await listExposedSources(ctx, before, evaluated);
    const conflicts = await rewriteAppliedFiles(run.ctx, before);
    const { editedFiles } = deps.state.stack;
    if (exposed.length > 0) editedFiles.put(name, [...new Set([...(editedFiles.get(name) ?? []), ...exposed])]);
    if (conflicts.length === 0) return;
    const more = conflicts.length > MAX_FILES_SHOWN ? [`and ${conflicts.length - MAX_FILES_SHOWN} more`] : [];
    emitWarning(
      `cannot revert some files from ${failed} to ${running}: ${[...conflicts.slice(0, MAX_FILES_SHOWN), ...more].join('; ')}`,
    );
  } catch (error) {
    emitWarning(`cannot revert the files from ${failed} to ${running}: ${asFault(error, 'FILES_FAILED').message}`);
  }
}

/** Whether a service that mounts files from git, other than a one-shot, already runs with the failed revision. */
function hasReplacedServers(applied: EvaluatedStack, failed: EvaluatedStack): boolean {
  const { services } = failed.resolved.desired;
  return applied.diff.changes.some(
    ({ repair, cause, service }) =>
      (repair === 'recreate' || repair === 'remove' || cause === 'content-changed') &&
      services.some(({ name, oneShot, mounts }) => name === service && oneShot !== true && mounts.length > 0),
  );
}

/**
 * Lists the changed mounts of the long-running services that a pre hook has started again, as when it undoes its
 * scaling. They have read the failed revision's files, so they need the same repair as after an edit on the host.
 */
async function listExposedSources(
  ctx: OperationContext,
  applied: EvaluatedStack,
  failed: EvaluatedStack,
): Promise<readonly string[]> {
  if (!Object.keys(failed.stack.hooks).some((phase) => phase.startsWith('pre_'))) return [];
  const { project, services } = applied.resolved.desired;
  const changed = services.flatMap(({ name, oneShot, mounts }) => {
    const newer = failed.resolved.desired.services.find((service) => service.name === name)?.mounts ?? [];
    return mounts
      .filter(
        ({ source, digest }) =>
          oneShot !== true && newer.some((mount) => mount.source === source && mount.digest !== digest),
      )
      .map((mount) => ({ service: name, sources: listSources(mount) }));
  });
  if (changed.length === 0) return [];
  const earlier = listProjectContainers(failed.index, project);
  const started = listProjectContainers(await ctx.observer.observe([project]), project).filter(
    ({ id, state, detail }) => {
      const old = earlier.find((container) => container.id === id);
      return state === 'running' && (!old || (old.detail !== null && old.detail.startedAt !== detail?.startedAt));
    },
  );
  return changed.flatMap(({ service, sources }) =>
    started.some((container) => container.service === service) ? sources : [],
  );
}
