// Removes a stack's containers and networks. Volumes are kept and recorded as orphaned, and files that services wrote
// are kept too.
// Only hooks need the deployed commit. If it is lost, the uninstall runs without them and emits a warning.

import { listWorkloads } from '../../core/diff/workloads.ts';
import { asFault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import { DEFAULT_RUNTIME } from '../../core/state/placement.ts';
import type { EventReason, HookRecord, RunRecord } from '../../core/status/event.ts';
import type { Written } from '../../ports/files.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { OrphanedVolume } from '../../state/records/volume.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { withLeases } from '../guards/with-leases.ts';
import { trackUninstallPhases } from '../hooks/completed-phases.ts';
import { tryLoadDeployedSubject } from '../hooks/load-revision.ts';
import { getUnreportedFault, resumeInterruptedHooks } from '../hooks/resume-interrupted.ts';
import { withHooks } from '../hooks/run-phase.ts';
import { removeTrackedFiles } from '../mounted-files/tracked-files.ts';
import { recordLeftData } from '../reconcile/node-change.ts';
import { recordOrphanedVolumes } from '../runtime/orphaned-volumes.ts';
import { removePlaintext } from '../sops/plaintext.ts';

/** Throws a Fault on failure. After a crash, calling it again completes the uninstall. */
export async function uninstall(
  ctx: OperationContext,
  applied: Applied,
  trigger: string,
  signal: AbortSignal,
): Promise<RunRecord> {
  return withLeases(ctx.deps, [applied.stack], { signal, outermost: true }, (signal) =>
    runUninstall(ctx.forStack(applied), applied, trigger, signal),
  );
}

async function runUninstall(
  ctx: OperationContext,
  applied: Applied,
  trigger: string,
  signal: AbortSignal,
): Promise<RunRecord> {
  const { deps, observer } = ctx;
  const { store, state, clock } = deps;
  const runtime = ctx.runtimeFor(applied);
  // No hook may run while the stack cannot be removed.
  const index = await observer.observeFor(applied);
  // A stack without a project folder keeps the record of the files that an earlier Compose stack left.
  let serviceFiles: Written = runtime.usesProjectFolder ? {} : store.written(applied.stack);
  const hooks: HookRecord[] = [];
  const record: RunRecord = {
    id: clock.id(),
    stack: applied.stack,
    operation: 'uninstall',
    trigger,
    revision: applied.revision,
    digest: applied.desired.digest,
    startedAtMs: clock.nowMs(),
    endedAtMs: 0,
    outcome: 'running',
    message: '',
    changes: listWorkloads(index, applied.project)
      .filter((workload) => workload.runtime === (applied.runtime ?? DEFAULT_RUNTIME))
      .map(({ service, name }) => `remove ${service} (${name})`),
  };
  try {
    store.putRun(record);
    const resumed = await resumeInterruptedHooks(ctx, [applied.stack], { signal });
    const interrupted = resumed
      .map((phase) => getUnreportedFault(phase, applied.desired.digest, 'uninstall'))
      .find(Boolean);
    if (interrupted) throw interrupted;
    const completed = trackUninstallPhases(state, applied.stack);
    const subject = applied.hooks ? await tryLoadDeployedSubject(ctx, applied, signal) : null;
    const message = subject !== null && 'lost' in subject ? describeLostHooks(subject.lost) : '';
    if (subject !== null && !('lost' in subject)) {
      const ended = (hook: HookRecord): void => {
        hooks.push(hook);
        store.putRun({ ...record, hooks });
      };
      const options = { signal, attempt: record.startedAtMs, ended, completed };
      await withHooks(ctx, subject, 'uninstall', options, removeResources);
    } else await removeResources();
    completed.clear();
    if (message !== '') emitWarning('HooksLost', message);
    const finished: RunRecord = { ...record, hooks, endedAtMs: clock.nowMs(), outcome: 'succeeded', message };
    state.clearStack(applied.stack, 'uninstall');
    if (Object.keys(serviceFiles).length > 0) store.putWritten(applied.stack, serviceFiles);
    store.putRun(finished);
    return finished;
  } catch (error) {
    const fault = asFault(error, 'ENGINE_REFUSED');
    const message = deps.redact(fault.message);
    store.putRun({ ...record, hooks, endedAtMs: clock.nowMs(), outcome: 'failed', message });
    throw fault;
  }

  function emitWarning(reason: EventReason, message: string): void {
    const { stack, revision } = applied;
    publishEvent(deps, { stack, level: 'warning', reason, message, revision });
  }

  async function removeResources(): Promise<void> {
    // Observe after the pre hooks, because a job may have created a volume.
    const { observed } = await observer.observeFor(applied);
    recordOrphanedVolumes(deps, applied, observed);
    await recordLeftData(deps, applied);
    await runtime.remove(applied, signal);
    if (!runtime.usesProjectFolder) return;
    await removePlaintext(deps, applied.stack);
    serviceFiles = await removeTrackedFiles(deps, applied.stack, signal);
  }
}

export const describeLostHooks = (reason: string): string => `cannot run the stack's hooks: ${reason}`;

export function listOrphanedVolumes(deps: Pick<Dependencies, 'state'>): readonly OrphanedVolume[] {
  return deps.state.volume.orphaned.list();
}
