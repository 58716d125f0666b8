// Small pieces that the tabs of the stack page share.
import { formatRestored, type RestoredVersion } from '../../../../src/core/state/revision.ts';
import { formatAge } from '../../../../src/core/status/format-condition.ts';
import { StatusBadge } from '../../components/status-badge.tsx';
import type { Appearance } from '../../status/stack-status.ts';

/** The outcomes of runs, rehearsals, hook phases and hook actions. */
const OUTCOMES: Readonly<Record<string, Appearance>> = {
  succeeded: { label: 'Succeeded', tone: 'good' },
  passed: { label: 'Passed', tone: 'good' },
  done: { label: 'Done', tone: 'good' },
  running: { label: 'Running', tone: 'busy' },
  failed: { label: 'Failed', tone: 'bad' },
  restoreFailed: { label: 'Restore failed', tone: 'bad' },
  inconclusive: { label: 'Inconclusive', tone: 'warn' },
  interrupted: { label: 'Interrupted', tone: 'warn' },
  cancelled: { label: 'Cancelled', tone: 'warn' },
  superseded: { label: 'Superseded', tone: 'paused' },
  halted: { label: 'Halted', tone: 'paused' },
  skipped: { label: 'Skipped', tone: 'paused' },
  pending: { label: 'Pending', tone: 'neutral' },
  unreached: { label: 'Not run', tone: 'neutral' },
};

export const describeOutcome = (outcome: string): Appearance =>
  OUTCOMES[outcome] ?? { label: outcome, tone: 'neutral' };

export function OutcomeBadge({ outcome }: { readonly outcome: string }) {
  const { tone, label } = describeOutcome(outcome);
  return <StatusBadge tone={tone}>{label}</StatusBadge>;
}

export const formatDuration = (ms: number): string => (ms < 10_000 ? `${(ms / 1_000).toFixed(1)}s` : formatAge(ms));

/** Shows the commit that made a version. A restored version has none, so its archive is shown instead. */
export const Version = ({ id, restored }: { readonly id: string; readonly restored: RestoredVersion | undefined }) =>
  restored ? formatRestored(restored) : <CommitId id={id} />;

/** Shows the state of the repository at which a run took place. That commit need not have changed the stack. */
export const Revision = ({ id, restored }: Parameters<typeof Version>[0]) =>
  restored ? (
    formatRestored(restored)
  ) : (
    <>
      revision <CommitId id={id} isBare />
    </>
  );

/** The word tells the ID from those of archives, images and containers. `isBare` is for an ID whose label has it. */
export const CommitId = ({ id, isBare = false }: { readonly id: string; readonly isBare?: boolean }) => (
  <>
    {!isBare && 'commit '}
    <span className="mono" title={id}>
      {id.slice(0, 7)}
    </span>
  </>
);
