// Shows why a deploy is waiting. A task that Swarm cannot place may wait for the whole timeout, and the status is
// otherwise only updated when the deploy ends.
import type { Condition } from '../../core/status/condition.ts';
import type { HealthProblem } from '../../core/status/health.ts';
import type { Dependencies } from '../dependencies.ts';

/** Returns a function to call with the problems of each observation. It reports only those of Swarm tasks. */
export function createWaitReporter(
  { store }: Dependencies,
  stack: string,
  note: (line: string) => void,
): (problems: readonly HealthProblem[]) => void {
  const noted = new Set<string>();
  let shown = '';
  return (problems) => {
    const messages = problems.filter(({ taskId }) => taskId !== undefined).map(({ message }) => message);
    const message = messages.join('; ');
    if (message === '' || message === shown) return;
    shown = message;
    for (const line of messages) {
      if (!noted.has(line)) note(line);
      noted.add(line);
    }
    showMessage(store, stack, message, ({ reason }) => reason === 'Progressing');
  };
}

/** Returns a function that says why a newer commit waits, and how to end that if the job hangs. */
export function createJobReporter(
  { store }: Dependencies,
  stack: string,
  note: (line: string) => void,
): (job: string, remedy: string) => void {
  let shown = '';
  return (job, remedy) => {
    const message = `a newer commit waits for ${job}, which may be changing data; if it hangs, ${remedy}`;
    if (message === shown) return;
    shown = message;
    note(message);
    showMessage(store, stack, message, ({ type, reason }) => type === 'Reconciling' || reason === 'Progressing');
  };
}

/** Replaces the message of a deploy that is in progress. An earlier failure stays visible in Ready. */
export const showProgress = ({ store }: Dependencies, stack: string, message: string): void =>
  showMessage(store, stack, message, ({ reason }) => reason === 'Progressing');

function showMessage(
  store: Dependencies['store'],
  stack: string,
  message: string,
  isSelected: (condition: Condition) => boolean,
): void {
  const conditions = store.conditions(stack);
  store.putConditions(
    stack,
    conditions.map((condition) => (isSelected(condition) ? { ...condition, message } : condition)),
  );
}
