// Tracks, awaits and stops jobs and commands that outlived a timeout or a controller crash.
import { getErrorMessage } from '../core/fault.ts';
import { findCommand, findContainerJob, findProgram, getDefinition, type HookAction } from '../core/hook/action.ts';
import { jobContainerName } from '../core/hook/run-state.ts';
import type { HookPorts } from '../ports/hooks.ts';
import { computeRetryDelayMs, retryDuringOutage } from './engine-outage.ts';
import type { ActionLog } from './log.ts';
import { type ActionOutcome, failed, toCommandOutcome } from './outcome.ts';
import type { HookDeps, HookSession } from './session.ts';

const POLL_MS = 1_000;

export function recordLeftover(session: HookSession, action: HookAction, attempt: number): void {
  session.update({ leftovers: [...session.state.leftovers, { actionId: action.id, attempt }] });
}

export function mayStillBeRunning(session: HookSession, action: HookAction): boolean {
  return session.state.leftovers.some((leftover) => leftover.actionId === action.id);
}

async function isRunning(ports: HookPorts, action: HookAction, name: string, signal: AbortSignal): Promise<boolean> {
  const work = findProgram(action);
  // Nothing tells when a server has finished a request. One that only reads and may be repeated is a mere probe.
  if (work?.context === 'http') return action.retries === 0 || !['GET', 'HEAD'].includes(work.call.method);
  if (work?.context === 'container') return (await ports.findJob(name, signal)).kind === 'running';
  return work !== null && ports.isExecRunning({ service: work.service, mark: name }, signal);
}

/**
 * Waits until the attempt `name`, which another process started, has ended or reached its deadline. `onRunning` is
 * called while the attempt may be running, and ends the wait by returning false. Nothing is stopped, even on an abort.
 */
export async function waitForLeftover(
  { ports, clock }: Pick<HookDeps, 'ports' | 'clock'>,
  { action, name, deadlineMs }: { readonly action: HookAction; readonly name: string; readonly deadlineMs: number },
  signal: AbortSignal,
  onRunning: (isCertain: boolean) => boolean = () => true,
): Promise<'ended' | 'timed-out' | 'given-up'> {
  // The clock may have been set back since the attempt began.
  const untilMs = Math.min(deadlineMs, clock.nowMs() + action.timeoutMs);
  for (;;) {
    const isAlive = await isRunning(ports, action, name, signal).catch(() => null);
    if (isAlive === false) return 'ended';
    signal.throwIfAborted();
    if (clock.nowMs() >= untilMs) return 'timed-out';
    if (!onRunning(isAlive === true)) return 'given-up';
    await clock.sleep(POLL_MS, signal);
  }
}

/** Reads the result and the output of a job's container, or returns null if there is none that has exited. */
export async function readLeftover(
  session: HookSession,
  action: HookAction,
  name: string,
  log: ActionLog,
): Promise<ActionOutcome | null> {
  const job = findContainerJob(action);
  if (!job) return null;
  const { ports, redact } = session.deps;
  const read = async (signal: AbortSignal): Promise<ActionOutcome | null> => {
    if ((await ports.findJob(name, signal)).kind !== 'ended') return null;
    await ports.loadJobSecrets(job, signal).catch(() => log.omitOutput());
    log.resetSignals();
    return toCommandOutcome(await ports.watchJob(name, log.appendOutput, signal), log);
  };
  return session
    .cleanUp((signal) => retryDuringOutage(session, signal, () => read(signal)))
    .catch((error: unknown) => failed(redact(getErrorMessage(error))));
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
  const command = findCommand(action);
  // There is no way to find out whether a request or a backup took effect.
  if (!command) return !getDefinition(action).isRepeatable;
  if (command.context === 'exec') await ports.endExec({ service: command.service, mark: name }, signal);
  else if ((await ports.findJob(name, signal)).kind === 'running') await ports.killJob(name, signal);
  else return false;
  return true;
}
