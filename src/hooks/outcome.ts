// Defines the context that a hook action receives and the outcome that it returns.
import type { HookAction } from '../core/hook/action.ts';
import type { ScaleTarget } from '../core/hook/actions/scale.ts';
import type { ActionRecord, ActionResult, ActionRun } from '../core/hook/run-state.ts';
import type { Clock } from '../ports/clock.ts';
import type { HookPorts } from '../ports/hooks.ts';
import type { OutageTracker } from './engine-outage.ts';
import type { ActionLog } from './log.ts';

export type ActionOutcome = Pick<ActionRecord, 'result' | 'message' | 'exitCode' | 'branch'>;

const createOutcome = (result: ActionResult, message = ''): ActionOutcome => ({
  result,
  message,
  exitCode: null,
  branch: null,
});

export const done = (message = ''): ActionOutcome => createOutcome('done', message);
export const halted = (message = ''): ActionOutcome => createOutcome('halted', message);
export const failed = (message: string): ActionOutcome => createOutcome('failed', message);
export const skipped = (): ActionOutcome => createOutcome('skipped');
export const cancelled = (message = 'cancelled'): ActionOutcome => createOutcome('cancelled', message);

/**
 * Derives a command's outcome from its exit code and from the lines that it printed to set outputs or halt the hook.
 */
export function toCommandOutcome(exitCode: number, log: ActionLog): ActionOutcome {
  if (exitCode !== 0) return { ...failed(`exit code ${exitCode}`), exitCode };
  if (log.outputError !== null) return { ...failed(log.outputError), exitCode };
  return { ...(log.isHalted ? halted('requested by the job') : done(log.warning)), exitCode };
}

export interface ActionContext {
  readonly run: ActionRun;
  readonly action: HookAction;
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  readonly ports: HookPorts;
  readonly clock: Clock;
  readonly outages: OutageTracker;
  /** Aborts on timeout or cancellation. The action must stop its work before it returns or throws. */
  readonly signal: AbortSignal;
  readonly log: ActionLog;
  /** The time limit for stopping the work. */
  readonly killMs: number;
  /** Resolves the text if it is a reference such as `ref+hook://previous`, and otherwise returns it unchanged. */
  resolve(text: string, service: string | null): Promise<string>;
  /** Scales a service. The first call records the original replica count, which is restored when the hook run ends. */
  scale(service: string, target: ScaleTarget, signal: AbortSignal): Promise<void>;
}
