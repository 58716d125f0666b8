// Notes the time regularly, so that a jump of the clock is noticed and reported.
import { recordClock } from '../../state/watched-clock.ts';
import type { ControllerScope } from '../scope.ts';
import type { DueWork } from './due-loop.ts';

export function scheduleClockChecks(scope: ControllerScope): DueWork {
  const run = async (): Promise<void> => checkClock(scope, true);
  return {
    listMs: 60_000,
    listDue: async () => [{ id: 'checking the clock', lane: 'clock', mayStart: () => true, run }],
  };
}

/** `isWatching` says whether further checks will follow. Never throws. */
export function checkClock({ deps, reporter }: ControllerScope, isWatching: boolean): void {
  if (!deps.archives) return;
  try {
    const event = recordClock(deps, isWatching);
    if (event) reporter.logEvent(event);
  } catch (error) {
    reporter.logInternalError('checking the clock', error);
  }
}
