// Describes a partial restore for its signers. The plan, the CLI, pull requests and the dashboard all show these lines.
import { formatUtcMinute } from './discard.ts';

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
  /** The staying volumes and folders that those one-shots can write. */
  readonly exposed: readonly string[];
  /** The phases whose hooks a signer might expect to run. */
  readonly skippedHooks: readonly string[];
}

export const MISMATCH_WARNING = 'The other volumes and folders stay, so rows and files may no longer match.';

export function describePartialRestore(facts: PartialRestoreFacts): readonly string[] {
  const { madeAtMs, restored, staying, stopped, isSameVersion, oneShots, exposed, skippedHooks } = facts;
  const lines = [`Goes back to ${formatUtcMinute(madeAtMs)}: ${restored.join(', ')}`];
  if (staying.length > 0) lines.push(`Stays as it is: ${staying.join(', ')}`, MISMATCH_WARNING);
  if (stopped.length > 0) lines.push(`Stopped and started again: ${stopped.join(', ')}`);
  if (!isSameVersion)
    lines.push('The archive is of another version, and the deployed version must cope with its data.');
  if (oneShots.length > 0) lines.push(`One-shots that run again: ${oneShots.join(', ')}`);
  if (exposed.length > 0)
    lines.push(`They can also change ${exposed.join(', ')}, which the safety archive does not hold.`);
  if (skippedHooks.length > 0) lines.push(`Hooks that do not run: ${skippedHooks.join(', ')}`);
  return lines;
}
