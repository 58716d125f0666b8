// The table of stacks. In a large fleet, only the rows near the viewport are rendered.

import { useWindowVirtualizer } from '@tanstack/react-virtual';
import { useLayoutEffect, useRef, useState } from 'react';
import { LOCAL_NODE } from '../../../../src/core/state/placement.ts';
import { RelativeTime } from '../../components/relative-time.tsx';
import { StatusBadge } from '../../components/status-badge.tsx';
import { stackHref } from '../../frame/location.ts';
import { formatVersion } from '../../status/labels.ts';
import { PROTECTION } from '../../status/protection.ts';
import { HEALTH, SYNC } from '../../status/stack-status.ts';
import type { StackRow } from './filter.ts';

const ROW_HEIGHT = 45;
/** Up to this many rows are all rendered, so that the browser's own search finds them. */
const SMALL_FLEET = 100;
const SHOWN_IMAGES = 2;

export function StackTable({ rows }: { readonly rows: readonly StackRow[] }) {
  const body = useRef<HTMLTableSectionElement>(null);
  const [offset, setOffset] = useState(0);
  // Banners above the table come and go, which changes the page's height.
  useLayoutEffect(() => {
    const observer = new ResizeObserver(() => setOffset((body.current?.getBoundingClientRect().top ?? 0) + scrollY));
    observer.observe(document.body);
    return () => observer.disconnect();
  }, []);
  const virtualizer = useWindowVirtualizer({
    count: rows.length,
    estimateSize: () => ROW_HEIGHT,
    getItemKey: (index) => rows[index]!.stack.name,
    overscan: rows.length <= SMALL_FLEET ? SMALL_FLEET : 6,
    scrollMargin: offset,
  });
  const items = virtualizer.getVirtualItems();
  const paddingTop = (items[0]?.start ?? offset) - offset;
  const paddingBottom = virtualizer.getTotalSize() - ((items.at(-1)?.end ?? offset) - offset);
  return (
    <table className="stack-table" aria-label="Stacks" aria-rowcount={rows.length + 1}>
      <thead>
        <tr aria-rowindex={1}>
          {['Stack', 'Status', 'Version', 'Health', 'Sync', 'Backup', 'Since'].map((title) => (
            <th key={title} scope="col">
              {title}
            </th>
          ))}
        </tr>
      </thead>
      <tbody ref={body} style={{ paddingTop, paddingBottom }}>
        {items.map(({ key, index }) => (
          <tr
            key={key}
            ref={virtualizer.measureElement}
            data-index={index}
            data-group={rows[index]!.group}
            data-tone={rows[index]!.tone}
            aria-rowindex={index + 2}
          >
            <Cells row={rows[index]!} />
          </tr>
        ))}
      </tbody>
    </table>
  );
}

function Version({ stack: { summary, images: deployed = [] } }: Pick<StackRow, 'stack'>) {
  const { revision, commitId = revision, restored, isPartlyReplaced } = summary.running ?? {};
  // After an unfinished deploy, no container may have the images of the last successful one.
  const images = isPartlyReplaced ? [] : deployed;
  return (
    <td className="stack-version" title={images.map(({ image }) => image).join('\n')}>
      {images.slice(0, SHOWN_IMAGES).map((image) => (
        <span key={image.image} className="mono">
          {formatVersion(image)}
        </span>
      ))}
      {images.length > SHOWN_IMAGES && <span className="dimmed">+{images.length - SHOWN_IMAGES}</span>}
      <span className="stack-commit">
        {restored ? 'archive ' : revision && 'commit '}
        <span className="mono">{restored?.archive.slice(0, 12) ?? commitId?.slice(0, 7) ?? '–'}</span>
      </span>
      {isPartlyReplaced && <span className="dimmed">containers changed since</span>}
    </td>
  );
}

function Cells({ row: { stack, group, tone, label, message, health, sync, sinceMs } }: { readonly row: StackRow }) {
  const { backup, protection } = stack;
  return (
    <>
      <th scope="row">
        <a href={stackHref(stack.name)}>
          {stack.project}
          {stack.node !== LOCAL_NODE && <span className="stack-node">@{stack.node}</span>}
        </a>
      </th>
      <td className="stack-status">
        <StatusBadge tone={tone}>{label}</StatusBadge>
        {group !== 'ready' && message !== '' && <p title={message}>{message.replaceAll('`', '')}</p>}
      </td>
      <Version stack={stack} />
      <td>
        <StatusBadge plain tone={HEALTH[health].tone}>
          {HEALTH[health].label}
        </StatusBadge>
      </td>
      <td>
        <StatusBadge plain tone={SYNC[sync].tone}>
          {SYNC[sync].label}
        </StatusBadge>
      </td>
      <td className="stack-backup" data-empty={!protection || protection.state === 'no-data' || undefined}>
        {!protection ? (
          '–'
        ) : protection.state === 'no-data' ? (
          'no data'
        ) : (
          <StatusBadge plain tone={PROTECTION[protection.state].tone}>
            {protection.state === 'ok' && backup?.last ? (
              <RelativeTime ms={backup.last.atMs} />
            ) : (
              PROTECTION[protection.state].label.toLowerCase()
            )}
          </StatusBadge>
        )}
      </td>
      <td className="stack-since">{sinceMs === null ? '–' : <RelativeTime ms={sinceMs} />}</td>
    </>
  );
}
