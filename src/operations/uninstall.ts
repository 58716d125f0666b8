// Removes a stack's containers and networks. Volumes are kept and recorded as orphaned, and files that services wrote
// are kept too.
// Only hooks need the deployed commit. If it is lost, the uninstall runs without them and emits a warning.

import { projectContainers } from '../core/diff/containers.ts';
import { asFault } from '../core/fault.ts';
import type { Applied } from '../core/state/applied.ts';
import type { HookRecord, RunRecord } from '../core/status/event.ts';
import type { Written } from '../ports/files.ts';
import { deployedOrLost } from './hook-subject.ts';
import { uninstallPhases } from './hooks/completed-phases.ts';
import { cutOf, takeUpHooks } from './hooks/resume-interrupted.ts';
import { withHooks } from './hooks/run-phase.ts';
import type { House } from './house.ts';
import { forgetInstalling } from './inventory.ts';
import { holdLeases } from './leases.ts';
import { removeTrackedFiles } from './mounted-files/tracked-files.ts';
import { removePlaintext } from './sops/plaintext.ts';
import type { Workbench } from './workbench.ts';

export interface Orphan {
  readonly volume: string;
  readonly stack: string;
  readonly sinceMs: number;
}

/** Throws a Fault on failure. After a crash, calling it again completes the uninstall. */
export async function uninstall(
  ctx: Workbench,
  applied: Applied,
  trigger: string,
  signal: AbortSignal,
): Promise<RunRecord> {
  const { house: deps, look: observer } = ctx;
  const { runtime: engine, store, clock } = deps;
  const leases = holdLeases(deps, [applied.stack], undefined, { first: true });
  const index = await observer.fresh('known').catch((error) => {
    leases.release();
    throw error;
  });
  let serviceFiles: Written = {};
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
    changes: projectContainers(index, applied.project).map(
      (container) => `remove ${container.service} (${container.name})`,
    ),
  };
  try {
    store.putRun(record);
    const resumed = await takeUpHooks(ctx, [applied.stack], { signal });
    const interrupted = resumed.map((phase) => cutOf(phase, applied.desired.digest, 'uninstall')).find(Boolean);
    if (interrupted) throw interrupted;
    const completed = uninstallPhases(store, applied.stack);
    const subject = applied.hooks ? await deployedOrLost(ctx, applied, signal) : null;
    const message = subject !== null && 'lost' in subject ? withoutHooks(subject.lost) : '';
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
    store.forget(applied.stack);
    if (Object.keys(serviceFiles).length > 0) store.putWritten(applied.stack, serviceFiles);
    forgetInstalling(store, applied.stack);
    store.putRun(finished);
    return finished;
  } catch (error) {
    const fault = asFault(error, 'ENGINE_REFUSED');
    const message = deps.redact(fault.message);
    store.putRun({ ...record, hooks, endedAtMs: clock.nowMs(), outcome: 'failed', message });
    throw fault;
  } finally {
    leases.release();
  }

  function emitWarning(reason: string, message: string): void {
    const { stack, revision } = applied;
    store.appendEvent({ atMs: clock.nowMs(), stack, level: 'warning', reason, message, revision });
  }

  async function removeResources(): Promise<void> {
    // Observe after the pre hooks, because a job may have created a volume.
    const { observed } = await observer.fresh('known');
    for (const volume of observed.volumes)
      if (volume.project === applied.project)
        store.putValue(`orphaned/${volume.name}`, {
          volume: volume.name,
          stack: applied.stack,
          sinceMs: clock.nowMs(),
        } satisfies Orphan);
    await engine.down(applied.project, signal);
    await removePlaintext(deps, applied.stack);
    serviceFiles = await removeTrackedFiles(deps, applied.stack, signal);
  }
}

export const withoutHooks = (reason: string): string => `cannot run the stack's hooks: ${reason}`;

export function orphans(deps: Pick<House, 'store'>): readonly Orphan[] {
  return [...deps.store.values('orphaned/').values()] as Orphan[];
}
