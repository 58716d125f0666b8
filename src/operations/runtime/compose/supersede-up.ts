// Ends a `docker compose up` for a newer commit, but only while it does nothing but wait for a `depends_on`. At any other
// moment it may be replacing a container or running a `pre_start` hook.

import { runUntilSuperseded } from '../../../core/async/superseded.ts';
import { listDependencies } from '../../../core/diff/stages.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import type { UpInput } from '../../../ports/container-engine.ts';
import { runBeside } from '../../repeat-during.ts';
import type { ConvergeRun } from './converge-run.ts';
import { needsPreStartJobs, upWithPreStartJobs } from './pre-start-jobs.ts';
import { mustFinish } from './wait.ts';

const POLL_MS = 500;

export async function upUntilSuperseded(run: ConvergeRun, input: UpInput): Promise<void> {
  const { engine, clock } = run.deps;
  const { newer } = run;
  if (needsPreStartJobs(run, input)) return upWithPreStartJobs(run, input);
  if (!newer || input.noStart) return engine.up(input);
  const abandoned = new AbortController();
  const watch = async (ended: AbortSignal): Promise<void> => {
    for (;;) {
      await clock.sleep(POLL_MS, ended);
      // If the engine does not answer, Compose reports that itself.
      if (newer.signal.aborted && (await isOnlyWaiting(run, input.services).catch(() => false)))
        return abandoned.abort();
    }
  };
  const up = () => runUntilSuperseded(input.signal, abandoned.signal, (signal) => engine.up({ ...input, signal }));
  await runBeside((ended) => watch(ended).catch(() => {}), up);
}

/** Whether Compose has created all containers, and has started all but those that wait for another service. */
async function isOnlyWaiting(run: ConvergeRun, services: readonly string[]): Promise<boolean> {
  const containers = (await run.observeContainers()).filter(({ service }) => services.includes(service));
  const isOutdated = ({ id }: ObservedContainer): boolean =>
    run.changes.some((change) => change.id === id && change.repair === 'recreate');
  if (containers.some(isOutdated)) return false;
  const listAwaited = (name: string): readonly ObservedContainer[] =>
    listDependencies(run.desired, name)
      .flatMap(({ dependsOn }) => dependsOn)
      .flatMap(({ service, condition }) =>
        containers.filter((container) => container.service === service && isPending(container, condition)),
      );
  const unstarted = containers.filter(({ state }) => state === 'created' || state === 'exited');
  const awaited = unstarted.flatMap(({ service }) => listAwaited(service));
  const isStarting = unstarted.some(({ service, state }) => state === 'created' && listAwaited(service).length === 0);
  if (awaited.length === 0 || isStarting) return false;
  for (const container of new Set(awaited))
    if (run.getService(container.service).oneShot && (await mustFinish(run, container))) return false;
  return true;
}

function isPending({ state, health }: ObservedContainer, condition: string): boolean {
  if (state !== 'running' && state !== 'restarting') return false;
  return condition === 'service_healthy' ? health !== 'healthy' : condition === 'service_completed_successfully';
}
