// Stores the log of a running action from time to time, so that it can be read before the action ends.
import type { HookAction } from '../core/hook/action.ts';
import { ActionLog } from './log.ts';
import type { HookSession } from './session.ts';

const SAVE_DELAY_MS = 1_000;

/** Calls `work` with a log that is stored at most once a second, until `work` ends. */
export async function withLiveLog<T>(
  session: HookSession,
  { id, name }: HookAction,
  work: (log: ActionLog) => Promise<T>,
): Promise<T> {
  const { clock, journal, redact } = session.deps;
  const ended = new AbortController();
  let isScheduled = false;
  const log: ActionLog = new ActionLog(redact, () => {
    if (isScheduled) return;
    isScheduled = true;
    clock
      .sleep(SAVE_DELAY_MS, ended.signal, true)
      .then(() => {
        isScheduled = false;
        if (!ended.signal.aborted) journal.saveLog(session.state.run, { id, name, text: log.text() });
      })
      // A failed save is ignored. The full log is stored again with the action's result, and a journal that cannot be
      // written fails the run then.
      .catch(() => {});
  });
  try {
    return await work(log);
  } finally {
    ended.abort();
  }
}
