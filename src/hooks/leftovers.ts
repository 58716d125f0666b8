// Tracks and stops jobs and commands that outlived a timeout or a controller crash.
import { getErrorMessage } from '../core/fault.ts';
import type { HookAction } from '../core/hook/action.ts';
import { jobContainerName } from '../core/hook/run-state.ts';
import { computeRetryDelayMs } from './engine-outage.ts';
import { classifyLeftover } from './registry.ts';
import type { HookSession } from './session.ts';

export function recordLeftover(session: HookSession, action: HookAction, attempt: number): void {
  session.update({ leftovers: [...session.state.leftovers, { actionId: action.id, attempt }] });
}

export function mayStillBeRunning(session: HookSession, action: HookAction): boolean {
  return session.state.leftovers.some((leftover) => leftover.actionId === action.id);
}

/** Tries again to stop work that did not stop earlier. Returns false if any may still be running. Never throws. */
export async function stopLeftovers(session: HookSession): Promise<boolean> {
  const { clock } = session.deps;
  for (const leftover of session.state.leftovers) {
    const action = session.actions.get(leftover.actionId);
    if (!action) continue;
    try {
      await session.cleanUp(async (signal) => {
        for (let tries = 0; ; tries++)
          try {
            return await stopLeftover(session, action, leftover.attempt, signal);
          } catch (error) {
            await clock.sleep(computeRetryDelayMs(tries), signal).catch(() => {
              throw error;
            });
          }
      });
      session.update({ leftovers: session.state.leftovers.filter((other) => other !== leftover) });
      session.trySave();
    } catch (error) {
      session.note(
        `${action.id} ${action.name} could not be stopped and may still be running: ${getErrorMessage(error)}`,
      );
    }
  }
  return session.state.leftovers.length === 0;
}

/** Returns true if the attempt counts against `retries`, or false if it can safely be repeated or resumed. */
export async function stopLeftover(
  session: HookSession,
  action: HookAction,
  attempt: number,
  signal: AbortSignal,
): Promise<boolean> {
  const { ports } = session.deps;
  const name = jobContainerName(session.state.run, action, attempt);
  switch (classifyLeftover(action)) {
    case 'nothing':
      return false;
    case 'unknown':
      return true;
    case 'exec': {
      const command = action.kind === 'job' ? action.job : action;
      if (!('service' in command) || command.service === null)
        throw new Error(`hook action ${action.id} has no service`);
      await ports.endExec({ service: command.service, mark: name }, signal);
      return true;
    }
    case 'container': {
      const { kind } = await ports.findJob(name, signal);
      if (kind !== 'running') return false;
      await ports.killJob(name, signal);
      return true;
    }
  }
}
