// Removes a stack's containers and networks. Volumes are kept and recorded as orphaned, and files that services wrote
// are kept too.
// Only hooks need the deployed commit. If it is lost, the uninstall runs without them and emits a warning.

import { listWorkloads } from '../../core/diff/workloads.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import { parseRequestTrigger } from '../../core/request/run-trigger.ts';
import type { Applied } from '../../core/state/applied.ts';
import { DEFAULT_RUNTIME } from '../../core/state/placement.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { Written } from '../../ports/files.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { OrphanedVolume } from '../../state/records/volume.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { RunRecorder } from '../guards/run-recorder.ts';
import { withStackRun } from '../guards/with-stack-run.ts';
import { trackUninstallPhases } from '../hooks/completed-phases.ts';
import { tryLoadDeployedSubject } from '../hooks/load-revision.ts';
import { getUnreportedFault } from '../hooks/resume-interrupted.ts';
import { withHooks } from '../hooks/run-phase.ts';
import { removeTrackedFiles } from '../mounted-files/tracked-files.ts';
import { recordLeftData } from '../reconcile/node-change.ts';
import { recordOrphanedVolumes } from '../runtime/orphaned-volumes.ts';
import { removePlaintext } from '../sops/plaintext.ts';
import { recordCoveredData } from '../storage/covered-data.ts';
import { forgetEmptyVolumes, recordRemovedData } from '../storage/removed-data.ts';
import { finishInterruptedWork } from './resume-interrupted.ts';

export const UNINSTALL_PHASES = ['pre_uninstall', 'post_uninstall'] as const;
export type UninstallPhase = (typeof UNINSTALL_PHASES)[number];

/**
 * Throws a Fault on failure, with the `phase` in its data if a hook is the cause. After a crash, calling it again
 * completes the uninstall. It goes on without the hooks of `skipped`.
 */
export async function uninstall(
  ctx: OperationContext,
  applied: Applied,
  trigger: string,
  signal: AbortSignal,
  skipped?: UninstallPhase,
): Promise<RunRecord> {
  const entry = { operation: 'prune', stack: applied.stack, request: parseRequestTrigger(trigger) } as const;
  return withStackRun(ctx.deps, entry, { signal, outermost: true }, (signal, run) =>
    runUninstall(ctx.forStack(applied), applied, trigger, signal, run, skipped),
  );
}

async function runUninstall(
  ctx: OperationContext,
  applied: Applied,
  trigger: string,
  signal: AbortSignal,
  run: RunRecorder,
  skipped: UninstallPhase | undefined,
): Promise<RunRecord> {
  const { deps, observer } = ctx;
  const { store, state } = deps;
  const runtime = ctx.runtimeFor(applied);
  // Observe first. That throws if the node cannot be read, so that no hook runs for a stack that cannot be removed.
  const index = await observer.observeFor(applied);
  // A stack without a project folder keeps the record of the files that an earlier Compose stack left.
  let serviceFiles: Written = runtime.usesProjectFolder ? {} : store.written(applied.stack);
  const { startedAtMs } = run.start({
    operation: 'uninstall',
    trigger,
    revision: applied.revision,
    digest: applied.desired.digest,
    changes: listWorkloads(index, applied.project)
      .filter((workload) => workload.runtime === (applied.runtime ?? DEFAULT_RUNTIME))
      .map(({ service, name }) => `remove ${service} (${name})`),
    hooks: [],
  });
  // Only hooks need the services that an interrupted backup has left stopped.
  const leaves = applied.hooks ? undefined : 'stops';
  const resumed = await finishInterruptedWork(ctx, applied.stack, { signal, leaves });
  const interrupted = resumed
    .filter((phase) => phase.state.run.phase !== skipped)
    .map((phase) => getUnreportedFault(phase, applied.desired.digest, 'uninstall'))
    .find(Boolean);
  if (interrupted) throw interrupted;
  const completed = trackUninstallPhases(state, applied.stack);
  const subject = applied.hooks ? await tryLoadDeployedSubject(ctx, applied, signal).catch(handleLoadError) : null;
  const remark = skipped ? `skipped ${skipped}, as the operator asked` : '';
  const message = subject !== null && 'lost' in subject ? describeLostHooks(subject.lost) : remark;
  if (subject !== null && !('lost' in subject)) {
    const has = (phase: string): boolean => phase === skipped || completed.has(phase);
    const options = { signal, attempt: startedAtMs, ended: run.addHook, completed: { ...completed, has } };
    await withHooks(ctx, subject, 'uninstall', options, removeResources);
  } else await removeResources();
  completed.clear();
  const { stack, revision } = applied;
  if (message !== '') publishEvent(deps, { stack, level: 'warning', reason: 'HooksLost', message, revision });
  state.clearStack(stack, 'uninstall');
  if (Object.keys(serviceFiles).length > 0) store.putWritten(stack, serviceFiles);
  return run.finish('succeeded', message);

  /** Hooks that cannot be loaded, for example without one of their secrets, keep the stack as a failing one does. */
  function handleLoadError(error: unknown): { readonly lost: string } {
    if (!(error instanceof Fault) || signal.aborted || isEngineUnavailable(error.code)) throw error;
    if (skipped === 'pre_uninstall') return { lost: deps.redact(error.message) };
    throw new Fault(error.code, error.message, { data: { ...error.data, phase: 'pre_uninstall' }, cause: error });
  }

  async function removeResources(): Promise<void> {
    // Observe after the pre hooks, because a job may have created a volume.
    const current = await observer.observeFor(applied, [applied.project]);
    recordCoveredData(deps, applied.stack, current);
    recordOrphanedVolumes(deps, applied, current.observed);
    await recordRemovedData(deps, applied, current);
    await recordLeftData(deps, applied);
    await runtime.remove(applied, signal);
    // A failure of `post_uninstall` must not bring back the skipped phase, whose containers are gone.
    if (skipped === 'pre_uninstall') completed.add(skipped);
    await forgetEmptyVolumes(deps, applied, current);
    if (!runtime.usesProjectFolder) return;
    await removePlaintext(deps, applied.stack);
    serviceFiles = await removeTrackedFiles(deps, applied.stack, signal);
  }
}

export const describeLostHooks = (reason: string): string => `cannot run the stack's hooks: ${reason}`;

export function listOrphanedVolumes(deps: Pick<Dependencies, 'state'>): readonly OrphanedVolume[] {
  return deps.state.volume.orphaned.list();
}
