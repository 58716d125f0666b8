// Applies the `hooks` key of a partial restore's request: which actions run, and how to run the others later.

import { chooseActions, type DueAction, listReadOutputs } from '../../../core/hook/choose-actions.ts';
import type { SkippedAction } from '../../../core/request/partial-restore.ts';
import type { Restore } from '../../../core/spec/kinds/request.ts';
import type { DueHook } from './due-work.ts';
import { listDueActions, type Survey } from './hook-reach.ts';

export interface ChosenHooks {
  readonly hooks: readonly DueHook[];
  /** The names of the data that the running actions can reach. */
  readonly reached: readonly string[];
  readonly skippedActions: readonly SkippedAction[];
  readonly undecidedActions: readonly string[];
}

export async function chooseHooks(
  survey: Survey,
  declared: readonly DueHook[],
  mode: Restore['hooks'],
): Promise<ChosenHooks> {
  if (mode !== 'auto' && mode !== 'cautious')
    return { hooks: mode === 'run' ? declared : [], reached: [], skippedActions: [], undecidedActions: [] };
  const due = await listDueActions(survey, declared);
  const { skipped, undecided } = chooseActions(due, mode === 'cautious');
  const running = due.filter((entry) => !skipped.includes(entry));
  const describe = ({ phase, action }: DueAction): string => `${survey.ctx.deps.redact(action.name)} in ${phase}`;
  const toSkippedAction = (entry: DueAction): SkippedAction => {
    const { phase, action } = entry;
    const ofPhase = due.filter((other) => other.phase === phase);
    // Outputs last only for one run of a phase, so its actions cannot run one by one.
    const isWhole =
      ofPhase.length === 1 ||
      ofPhase.some((other) => skipped.includes(other) && listReadOutputs(other.action).length > 0);
    const command = `windlass hooks run ${survey.applied.stack} ${phase}${isWhole ? '' : ` ${action.id}`}`;
    return { phase, id: action.id, name: describe(entry), command };
  };
  return {
    hooks: [...Map.groupBy(running, ({ phase }) => phase)].map(([phase, entries]) => ({
      phase,
      actions: entries.map(({ action }) => action),
    })),
    reached: [
      ...running.flatMap(({ reach }) => reach?.writes ?? []),
      ...undecided.flatMap(({ reach }) => reach?.nearby ?? []),
    ].map(({ name }) => name),
    skippedActions: skipped.map(toSkippedAction),
    undecidedActions: undecided.map(describe),
  };
}
