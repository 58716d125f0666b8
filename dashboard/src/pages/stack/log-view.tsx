// Shows log lines, and stays at their end unless the reader has scrolled up.
import { Button } from '@mantine/core';
import { ArrowDown } from 'lucide-react';
import { memo, useLayoutEffect, useRef, useState } from 'react';

export interface LogLine {
  readonly key: number;
  /** The container, if the lines of several are mixed. */
  readonly source?: string;
  readonly atMs?: number | null;
  readonly text: string;
}

interface Props {
  readonly label: string;
  readonly lines: readonly LogLine[];
  /** Is shown if there are no lines. */
  readonly placeholder: string;
  /** The text to mark, in lower case. */
  readonly search?: string;
}

const SOURCE_COLOURS = 5;
const TIME_FORMAT = new Intl.DateTimeFormat(undefined, {
  month: 'short',
  day: '2-digit',
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
  fractionalSecondDigits: 3,
  hourCycle: 'h23',
});

const pickColour = (source: string): number =>
  [...source].reduce((sum, character) => sum + character.charCodeAt(0), 0) % SOURCE_COLOURS;

const Line = memo(({ line: { source, atMs, text }, search }: { readonly line: LogLine; readonly search: string }) => {
  const start = search === '' ? -1 : text.toLowerCase().indexOf(search);
  const end = start + search.length;
  return (
    <div className="log-line">
      {atMs ? <time dateTime={new Date(atMs).toISOString()}>{TIME_FORMAT.format(atMs)} </time> : null}
      {source && <span data-colour={pickColour(source)}>{source} </span>}
      {start < 0 ? (
        text
      ) : (
        <>
          {text.slice(0, start)}
          <mark>{text.slice(start, end)}</mark>
          {text.slice(end)}
        </>
      )}
    </div>
  );
});

export function LogView({ label, lines, placeholder, search = '' }: Props) {
  const view = useRef<HTMLDivElement>(null);
  const [isAtEnd, setAtEnd] = useState(true);
  useLayoutEffect(() => {
    if (isAtEnd && lines.length > 0) view.current?.scrollTo({ top: view.current.scrollHeight });
  }, [isAtEnd, lines]);
  return (
    <div className="log-view">
      <div
        ref={view}
        role="log"
        aria-label={label}
        // A busy log would keep a screen reader from saying anything else.
        aria-live="off"
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll the log
        tabIndex={0}
        onScroll={({ currentTarget: { scrollHeight, scrollTop, clientHeight } }) =>
          setAtEnd(scrollHeight - scrollTop - clientHeight < 24)
        }
      >
        {lines.length === 0 && <div className="log-placeholder">{placeholder}</div>}
        {lines.map((line) => (
          <Line key={line.key} line={line} search={search} />
        ))}
      </div>
      {!isAtEnd && (
        <Button size="xs" leftSection={<ArrowDown size={14} />} onClick={() => setAtEnd(true)}>
          Jump to the end
        </Button>
      )}
    </div>
  );
}
