// Shows why a deploy is waiting. A task that Swarm cannot place may wait for the whole timeout, and the status is
// otherwise only updated when the deploy ends.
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
    const conditions = store.conditions(stack);
    store.putConditions(
      stack,
      conditions.map((condition) => (condition.reason === 'Progressing' ? { ...condition, message } : condition)),
    );
  };
}
