// Follows the logs of a stack's containers into a bounded buffer.
import { useEffect, useState } from 'react';
import type { ContainerLogLine } from '../../../../src/app/stacks/logs.ts';
import { ApiError, parseStreamError, readStream, stackPath } from '../../api/client.ts';
import { appendLines, cleanLogLine, MAX_LOG_LINES } from './log-text.ts';
import type { LogLine } from './log-view.tsx';

/** Past lines per container. */
const TAIL = 200;
/** A container can print thousands of lines a second, and each render takes time. */
const FLUSH_MS = 200;
const RECONNECT_MS = 5_000;

export interface Logs {
  readonly lines: readonly LogLine[];
  /** `ended` means that no container is running. */
  readonly state: 'connecting' | 'following' | 'ended';
  readonly notes: readonly string[];
  readonly error: Error | null;
}

interface Options {
  readonly service: string | undefined;
  /** While this is false, the stream is closed and the lines stay as they are. */
  readonly isFollowing: boolean;
  /** The running containers. When they change, the stream is opened again, so that it shows only their lines. */
  readonly containers: string;
}

export function useLogs(stack: string, { service, isFollowing, containers }: Options): Logs {
  const [logs, setLogs] = useState<Logs>({ lines: [], state: 'connecting', notes: [], error: null });
  const [reconnects, setReconnects] = useState(0);
  // biome-ignore lint/correctness/useExhaustiveDependencies: a change of `containers` or `reconnects` reopens the stream
  useEffect(() => {
    if (!isFollowing) return;
    const stop = new AbortController();
    // Each stream starts with the past lines, which replace those of the previous stream.
    let lines: readonly LogLine[] = [];
    let pending: LogLine[] = [];
    let notes: readonly string[] = [];
    let nextKey = 0;
    let hasEnded = false;
    let error: Error | null = null;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const flush = (state: Logs['state']): void => {
      clearTimeout(timer);
      timer = undefined;
      lines = appendLines(lines, pending);
      pending = [];
      setLogs((shown) => ({ lines: lines.length === 0 ? shown.lines : lines, state, notes, error }));
    };
    readStream(stackPath(stack, 'logs'), {
      params: { service, tail: TAIL, follow: true },
      signal: stop.signal,
      onActivity() {
        timer ??= setTimeout(flush, FLUSH_MS, 'following');
      },
      onMessage({ event, data }) {
        if (event === 'log') {
          const { container, line, atMs }: ContainerLogLine = JSON.parse(data);
          pending.push({ key: nextKey++, source: container, atMs, text: cleanLogLine(line) });
          // Timers rarely fire in a background tab.
          if (pending.length > 2 * MAX_LOG_LINES) pending = pending.slice(-MAX_LOG_LINES);
        } else if (event === 'note') notes = [...new Set([...notes, JSON.parse(data).message])].slice(-5);
        else if (event === 'end') hasEnded = true;
        else if (event === 'error') error = parseStreamError(data);
      },
    })
      .catch((cause: unknown) => {
        if (cause instanceof ApiError) error = cause;
      })
      .then(() => {
        if (stop.signal.aborted) return;
        if (!hasEnded) error ??= new Error('the connection was lost');
        flush('ended');
        // A stream ends once no container runs, so only a new one shows the lines of the next start.
        timer = setTimeout(() => setReconnects((count) => count + 1), RECONNECT_MS);
      });
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [stack, service, isFollowing, containers, reconnects]);
  return logs;
}
