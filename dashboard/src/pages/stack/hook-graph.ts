// Selects the states and transitions of a hook run's statechart to draw, and marks the path that the run took.
import type { HookRunDetails } from '../../../../src/app/hooks/runs.ts';
import type { ChartState, ChartTransition } from '../../../../src/core/hook/chart.ts';
import { formatTransition } from '../../../../src/core/hook/mermaid.ts';

export interface DrawnState {
  readonly name: string;
  readonly isFinal: boolean;
  /** An action's result, the run's outcome, or `unreached` for a state that the run can no longer enter. */
  readonly result: string;
}

export interface DrawnTransition {
  readonly from: string;
  readonly to: string;
  readonly label: string;
  readonly isTaken: boolean;
}

/** Every action can also fail or be cancelled. Those exits would hide the sequence, so they are drawn only if taken. */
function isUsual({ invoke }: ChartState, { guard }: ChartTransition): boolean {
  if (invoke?.src === 'if') return guard?.type === 'branch';
  if (invoke?.src === 'halt') return guard?.params?.['is'] === 'halted';
  return guard === undefined || (guard.type === 'ending' && guard.params?.['is'] === 'succeeded');
}

function listReachable({ chart, state, actions }: HookRunDetails): ReadonlySet<string> {
  const reachable = new Set([state]);
  // A set also iterates over the entries that are added meanwhile.
  for (const name of reachable) {
    const branch = actions.find((action) => action.state === name)?.branch;
    for (const { target, guard } of chart.states[name]?.invoke?.onDone ?? [])
      if (target && (!branch || (guard?.type === 'branch' && guard.params?.['is'] === branch))) reachable.add(target);
  }
  return reachable;
}

export function drawHookRun(
  run: HookRunDetails,
  { showAll }: { readonly showAll: boolean },
): { readonly states: readonly DrawnState[]; readonly transitions: readonly DrawnTransition[] } {
  const { chart, actions, outcome } = run;
  const hasEnded = chart.states[run.state]?.type === 'final';
  const path = [
    ...actions.filter(({ result }) => result !== 'pending').map(({ state }) => state),
    ...(hasEnded || run.state === 'restoring' ? ['restoring'] : []),
    ...(hasEnded ? [run.state] : []),
  ];
  const transitions = Object.entries(chart.states).flatMap(([from, state]) => {
    const next = path.includes(from) ? path[path.indexOf(from) + 1] : undefined;
    const branch = actions.find((action) => action.state === from)?.branch;
    return [...Map.groupBy(state.invoke?.onDone ?? [], ({ target }) => target)].flatMap(([to, all]) => {
      const isTaken = to === next;
      const usual = all.filter((transition) => isUsual(state, transition));
      const isDrawn = showAll || isTaken || (usual.length > 0 && !(hasEnded && from === 'restoring'));
      if (to === undefined || !isDrawn) return [];
      const isExit = isTaken && to === 'restoring' && hasEnded && !['succeeded', 'restoreFailed'].includes(outcome);
      const labels = showAll
        ? all.map(formatTransition)
        : isExit
          ? [outcome]
          : isTaken && branch
            ? [branch]
            : usual.map((transition) => (transition.guard?.type === 'branch' ? transition.guard.params?.['is'] : ''));
      // The name of a final state repeats the label of the transition into it.
      const label = from === 'restoring' ? '' : [...new Set(labels)].filter(Boolean).join(', ');
      return [{ from, to, label, isTaken }];
    });
  });
  const reachable = listReachable(run);
  const getResult = (name: string): string => {
    const result = actions.find(({ state }) => state === name)?.result;
    if (result !== undefined && result !== 'pending') return result;
    if (name === run.state) return outcome;
    if (name === 'restoring' && hasEnded) return outcome === 'restoreFailed' ? 'failed' : 'done';
    return reachable.has(name) ? 'pending' : 'unreached';
  };
  const states = Object.entries(chart.states)
    .map(([name, { type }]) => ({ name, isFinal: type === 'final', result: getResult(name) }))
    .filter(({ name, isFinal }) => !isFinal || transitions.some(({ to }) => to === name));
  return { states, transitions };
}
