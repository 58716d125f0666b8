// Counts the stacks by status. Each count is also a filter.
import { Layers } from 'lucide-react';
import { TONE_ICONS } from '../../components/status-badge.tsx';
import { GROUPS } from '../../status/stack-status.ts';
import type { StackRow } from './filter.ts';

interface Props {
  readonly rows: readonly StackRow[];
  /** A group, or '' for all stacks. */
  readonly selected: string;
  readonly onSelect: (group: string) => void;
}

export function Summary({ rows, selected, onSelect }: Props) {
  const tiles = [
    { group: '', label: 'All', tone: 'neutral', Icon: Layers, count: rows.length },
    ...Object.entries(GROUPS).map(([group, { label, tone }]) => {
      const count = rows.filter((row) => row.group === group).length;
      return { group, label, tone: count === 0 ? 'neutral' : tone, Icon: TONE_ICONS[tone], count };
    }),
  ];
  return (
    <fieldset className="fleet-summary" aria-label="Filter by status">
      {tiles.map(({ group, label, tone, Icon, count }) => (
        <button
          key={group}
          type="button"
          data-tone={tone}
          aria-pressed={group === selected}
          onClick={() => onSelect(group === selected ? '' : group)}
        >
          <span>
            <Icon size={15} />
            {label}
          </span>{' '}
          <strong>{count.toLocaleString('en')}</strong>
        </button>
      ))}
    </fieldset>
  );
}
