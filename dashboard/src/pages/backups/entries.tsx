// Draws backups and drills: as a list with details, and as a compact strip.
import { Anchor, Button, Text } from '@mantine/core';
import { Archive, FlaskConical, X } from 'lucide-react';
import { useState } from 'react';
import { Message } from '../../components/message.tsx';
import { formatMoment, Moment } from '../../components/moment.tsx';
import type { Entry } from './describe.ts';
import { archiveHref } from './links.ts';
import './backups.css';

const PAGE_SIZE = 25;
const STRIP_LENGTH = 12;

function Marker({ entry: { kind, tone, label, atMs } }: { readonly entry: Entry }) {
  const Icon = tone === 'bad' ? X : kind === 'drill' ? FlaskConical : Archive;
  const title = atMs === null ? label : `${label}, ${formatMoment(atMs)}`;
  return (
    <span className="backup-marker" data-tone={tone} data-kind={kind} title={title}>
      <Icon size={14} />
    </span>
  );
}

export function EntryList({ entries }: { readonly entries: readonly Entry[] }) {
  const [limit, setLimit] = useState(PAGE_SIZE);
  return (
    <>
      <ol className="backup-entries">
        {entries.slice(0, limit).map((entry) => (
          <li key={entry.key}>
            <Marker entry={entry} />
            <div>
              <div className="backup-entry-head">
                <span>
                  <strong>{entry.label}</strong>{' '}
                  {entry.archive && (
                    <Anchor inherit underline="always" href={archiveHref(entry.archive.id)}>
                      <span className="mono">{entry.archive.id.slice(0, 12)}</span>
                    </Anchor>
                  )}
                </span>
                <span>{entry.atMs !== null && <Moment ms={entry.atMs} />}</span>
              </div>
              <Text size="sm" c="dimmed">
                <Message text={entry.detail} />
              </Text>
            </div>
          </li>
        ))}
      </ol>
      {entries.length > limit && (
        <Button variant="default" size="xs" mt="md" onClick={() => setLimit(limit + 4 * PAGE_SIZE)}>
          Show older entries
        </Button>
      )}
    </>
  );
}

/** Entries are spaced evenly, because on a time axis a drill would hide the backup that it follows. */
export function EntryStrip({ entries }: { readonly entries: readonly Entry[] }) {
  const shown = entries.slice(0, STRIP_LENGTH).toReversed();
  const summary = shown.map(({ label }) => label).join('; ') || 'No backups';
  return (
    <div className="backup-strip" role="img" aria-label={summary}>
      {shown.map((entry) => (
        <Marker key={entry.key} entry={entry} />
      ))}
    </div>
  );
}
