// Describes a partial restore for its signers. The plan, the CLI, pull requests and the dashboard all show these lines.
import type { ActionAddress } from '../hook/action.ts';
import { formatUtcMinute } from './discard.ts';

export interface SkippedAction extends ActionAddress {
  readonly name: string;
  /** The command that runs the action by hand. */
  readonly command: string;
}

export const describeSkippedAction = ({ name, command }: SkippedAction): string => `${name}, which \`${command}\` runs`;

export interface PartialRestoreFacts {
  readonly madeAtMs: number;
  /** The names of the volumes and folders that go back. */
  readonly restored: readonly string[];
  readonly staying: readonly string[];
  readonly stopped: readonly string[];
  /** Whether the archive is known to be of the deployed version. */
  readonly isSameVersion: boolean;
  /** The one-shots that run again. */
  readonly oneShots: readonly string[];
  /** The hook phases that run, in order, with their actions. */
  readonly hooks: readonly { readonly phase: string; readonly actions: readonly string[] }[];
  /** The staying volumes and folders that the one-shots and hooks can write, and that the safety archive holds. */
  readonly exposed: readonly string[];
  /** The further services that are stopped while the safety archive reads `exposed`. */
  readonly stoppedForArchive: readonly string[];
  /** What the one-shots and hooks can write although the safety archive does not hold it. */
  readonly unarchived: readonly string[];
  /** The phases whose hooks a signer might expect to run. */
  readonly skippedHooks: readonly string[];
  /** The actions that are left out for the sake of the parts that stay. */
  readonly skippedActions: readonly SkippedAction[];
  /** The actions that run although nothing shows whether they are meant for the parts that go back. */
  readonly undecidedActions: readonly string[];
}

/** Lists the parts that neither go back nor can be written by a one-shot or hook. */
export const listUntouched = ({ staying, exposed, unarchived }: PartialRestoreFacts): readonly string[] =>
  staying.filter((name) => !exposed.includes(name) && !unarchived.includes(name));

export const MISMATCH_WARNING = 'The other volumes and folders do not go back, so rows and files may no longer match.';

export const ROLL_BACK_FIRST =
  'If a release did the damage, roll it back first, or its migrations repeat the damage on the restored data.';

export function describePartialRestore(facts: PartialRestoreFacts): readonly string[] {
  const { madeAtMs, restored, staying, stopped, isSameVersion, oneShots, hooks, skippedHooks } = facts;
  const { exposed, stoppedForArchive, unarchived } = facts;
  const lines = [`Goes back to ${formatUtcMinute(madeAtMs)}: ${restored.join(', ')}`];
  const untouched = listUntouched(facts);
  if (untouched.length > 0) lines.push(`Stays as it is: ${untouched.join(', ')}`);
  if (staying.length > 0) lines.push(MISMATCH_WARNING);
  if (stopped.length > 0) lines.push(`Stopped and started again: ${stopped.join(', ')}`);
  if (!isSameVersion)
    lines.push('The archive is of another version, and the deployed version must cope with its data.', ROLL_BACK_FIRST);
  if (oneShots.length > 0) lines.push(`One-shots that run again: ${oneShots.join(', ')}`);
  for (const { phase, actions } of hooks) lines.push(`Hook ${phase} runs: ${actions.join(', ')}`);
  if (exposed.length > 0) lines.push(`They can also change ${exposed.join(', ')}, which the safety archive holds too.`);
  if (stoppedForArchive.length > 0) lines.push(`Stopped while that is archived: ${stoppedForArchive.join(', ')}`);
  if (unarchived.length > 0)
    lines.push(`They can also change ${unarchived.join(', ')}, which the safety archive does not hold.`);
  if (skippedHooks.length > 0) lines.push(`Hooks that do not run: ${skippedHooks.join(', ')}`);
  for (const action of facts.skippedActions) lines.push(`Skipped: ${describeSkippedAction(action)}`);
  return lines;
}
