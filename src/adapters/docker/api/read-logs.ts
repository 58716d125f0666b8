// Streams the redacted output of a container or a Swarm task.
import { Fault } from '../../../core/fault.ts';
import type { LogLine, LogOptions } from '../../../ports/container-engine.ts';
import type { ApiClient } from './client.ts';
import { FrameReader, MAX_LOG_LINE_BYTES, TtyReader } from './log-stream.ts';

/** A truncated line may end in the first part of a secret, which redaction cannot recognise, so this much is dropped. */
const DROPPED_CHARACTERS = 4 * 1024;

const TIMESTAMP = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d+)?(Z|[+-]\d\d:\d\d) /;

/**
 * Hides the secrets in a log line and removes its `timestamp`. The engine repeats the timestamp for each 16 KiB of a
 * line, and one that is left inside a secret would defeat the redaction.
 */
export function redactLogLine(text: string, redact: (text: string) => string, timestamp = ''): string {
  const redacted = redact(timestamp === '' ? text : text.replaceAll(timestamp, ''));
  if (Buffer.byteLength(text) < MAX_LOG_LINE_BYTES) return redacted;
  return `${redacted.slice(0, -DROPPED_CHARACTERS).toWellFormed()} … [line truncated]`;
}

export async function* readLogs(
  client: ApiClient,
  path: string,
  hasTty: boolean,
  { tail, sinceMs, follow = false, timestamps, signal }: LogOptions,
  redact: (text: string) => string,
): AsyncGenerator<LogLine> {
  const reader = hasTty ? new TtyReader() : new FrameReader();
  const body = await client.stream({
    method: 'GET',
    path,
    query: {
      stdout: true,
      stderr: true,
      tail: Math.max(0, Math.floor(tail)),
      since: sinceMs === undefined ? undefined : (sinceMs / 1000).toFixed(3),
      follow,
      timestamps,
    },
    signal,
  });
  const redactLine = ({ stream, text }: LogLine): LogLine => {
    const [timestamp, seconds, fraction = '0', zone] = (timestamps && TIMESTAMP.exec(text)) || [];
    const line = { stream, text: redactLogLine(text, redact, timestamp) };
    return timestamp ? { ...line, atMs: Date.parse(`${seconds}${zone}`) + Number(fraction) * 1_000 } : line;
  };
  try {
    for await (const chunk of body as AsyncIterable<Buffer>)
      for (const line of reader.push(chunk)) yield redactLine(line);
    for (const line of reader.flush()) yield redactLine(line);
  } catch (error) {
    if (signal?.aborted) return;
    throw new Fault('ENGINE_UNREACHABLE', 'lost the connection to the Docker engine while reading logs', {
      cause: error,
    });
  } finally {
    body.destroy();
  }
}
