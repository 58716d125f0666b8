// Restores the replica counts that a hook run changed. Counts that were changed externally are reported and kept.
// A service that the deploy is about to replace stays at the count that the run gave it.

import { Fault, getErrorMessage } from '../core/fault.ts';
import { listKeptStopped } from '../core/hook/kept-stopped.ts';
import type { UnrestoredService } from '../core/hook/run-state.ts';
import { computeRetryDelayMs, isEngineOutage } from './engine-outage.ts';
import { stopLeftovers } from './leftovers.ts';
import { isWithin, reportExternalChange, setCaptured } from './replica-counts.ts';
import type { HookSession } from './session.ts';

/**
 * Returns false if a service could not be restored or a job could not be stopped. The session state has the details.
 * Each service is retried under its own deadline. Never throws. A sequence that a crash interrupted and that may still
 * continue gets the counts that it had set, so that no service starts between two steps of a migration.
 */
export async function restoreReplicaCounts(session: HookSession, afterCrash: boolean): Promise<boolean> {
  const names = Object.keys(session.state.captured);
  session.update({ unrestored: [] });
  session.trySave();
  // Stop leftover jobs first, because they may rely on a service being down.
  const areJobsStopped = await stopLeftovers(session);
  const results = await Promise.all(names.map((service) => restoreService(session, service, afterCrash)));
  const unrestored = results.filter((result): result is UnrestoredService => result !== null);
  session.update({ unrestored });
  for (const failure of unrestored)
    session.note(
      `RESTORE FAILED: cannot scale ${failure.service} back to ${failure.captured} (current count: ${failure.found ?? 'unknown'}): ${failure.message}`,
    );
  session.trySave();
  return areJobsStopped && unrestored.length === 0;
}

const MAX_REMOVE_ATTEMPTS = 3;
/** With the delays between them, these attempts take about half a minute. */
const MAX_REFUSALS = 7;

/** An unexpected error is no answer of the engine, so the counts must stay on record. */
const isRefusal = (error: unknown): boolean => error instanceof Fault && !isEngineOutage(error);

/** Removes the stopped containers that the hook added. A refused removal is only logged, as the count is correct. */
async function removeAddedContainers(
  session: HookSession,
  service: string,
  kept: readonly number[],
  signal: AbortSignal,
): Promise<void> {
  const { clock, ports } = session.deps;
  for (let tries = 1; ; tries++)
    try {
      return await ports.removeOthers(service, kept, signal);
    } catch (error) {
      if (!(error instanceof Fault) || isEngineOutage(error) || signal.aborted) throw error;
      if (tries === MAX_REMOVE_ATTEMPTS)
        return session.note(
          `cannot remove the containers that the hook added to ${service}: ${getErrorMessage(error)}`,
        );
      await clock.sleep(computeRetryDelayMs(tries), signal);
    }
}

async function restoreService(
  session: HookSession,
  service: string,
  afterCrash: boolean,
): Promise<UnrestoredService | null> {
  const { clock, ports } = session.deps;
  const captured = session.state.captured[service];
  if (!captured || captured.isReleased) return null;
  const mayContinue = afterCrash && session.state.ending === null;
  const interrupted = session.actions.get(session.state.current?.id ?? '');
  const isKept = mayContinue || Object.hasOwn(listKeptStopped(session.state), service);
  const isScaledNext = mayContinue && interrupted?.kind === 'scale' && Object.hasOwn(interrupted.targets, service);
  const count = isKept ? captured.aim : captured.count;
  let found: number | null = null;
  let failure: unknown = null;
  let refusals = 0;

  /** Returns true if the service needs no further scaling. */
  const reconcileCount = async (signal: AbortSignal): Promise<boolean> => {
    found = await ports.replicas(service, signal);
    session.outages.markReachable();
    const before = session.state.captured[service] ?? captured;
    if (isScaledNext && isWithin(found, before.ours)) return true;
    if (found === count) {
      if (before.kept) await removeAddedContainers(session, service, before.kept, signal);
      setCaptured(session, service, { ...before, ours: [count, count] });
      return true;
    }
    if (!isWithin(found, before.ours)) {
      // After a crash, missing replicas most likely mean that the host went down. Restore them so that the stack does
      // not stay scaled down.
      const isOverwritten = afterCrash && found < before.ours[0];
      reportExternalChange(session, service, found, isOverwritten);
      if (!isOverwritten) {
        setCaptured(session, service, { ...before, isReleased: true });
        return true;
      }
    }
    setCaptured(session, service, { ...before, ours: [Math.min(found, count), Math.max(found, count)] });
    session.trySave();
    session.note(`scaling ${service} back from ${found} to ${count}`);
    await ports.scale(service, count, signal);
    return false;
  };

  try {
    await session.cleanUp(async (signal) => {
      // The second call reads the count again to confirm that the scaling took effect.
      for (let tries = 0; ; tries++) {
        try {
          if (await reconcileCount(signal)) return;
          if (await reconcileCount(signal)) return;
          failure = new Fault('HOOK_FAILED', `the replica count does not stay at ${count}`);
        } catch (error) {
          if (isEngineOutage(error)) session.outages.markUnreachable(error);
          if (signal.aborted) throw error;
          failure = error;
        }
        if (isRefusal(failure) && ++refusals === MAX_REFUSALS) throw failure;
        await clock.sleep(computeRetryDelayMs(tries), signal);
      }
    });
    return null;
  } catch (error) {
    const message = session.deps.redact(getErrorMessage(failure ?? error));
    // Slow refusals reach the deadline before their limit.
    const isRefused = isRefusal(failure);
    return { service, captured: count, found, message, ...(isRefused && { isRefused }) };
  }
}
