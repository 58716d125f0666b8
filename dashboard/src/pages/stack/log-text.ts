// Prepares the output of containers and hooks for display, and bounds how much of it is kept.
import { escapeInvisible } from '../../../../src/core/escape-text.ts';

export const MAX_LOG_LINES = 2_000;
const MAX_LINE_LENGTH = 4_096;

/** Control sequences such as colours, strings such as window titles and links, and two-character escapes. */
const ESCAPE_SEQUENCE =
  /(?:\u001b\[|\u009b)[0-?]*[ -/]*[@-~]|\u001b[\]PX^_][^\u0007\u001b]*(?:\u0007|\u001b\\)|\u001b[ -/]*[0-~]/g;

/** Makes invisible characters visible, except for tabs. */
export const escapeLine = (line: string): string =>
  /^[\t -~]*$/.test(line) ? line : line.split('\t').map(escapeInvisible).join('\t');

export function cleanLogLine(line: string): string {
  const text = line
    .slice(0, 4 * MAX_LINE_LENGTH)
    .replace(ESCAPE_SEQUENCE, '')
    .replace(/\r$/, '')
    // A progress bar redraws itself after a carriage return. Its earlier states stay visible, so that nothing can be hidden.
    .replaceAll('\r', ' ');
  const isCut = text.length > MAX_LINE_LENGTH || line.length > 4 * MAX_LINE_LENGTH;
  return escapeLine(isCut ? `${text.slice(0, MAX_LINE_LENGTH)}…` : text);
}

/** Turns the whole output of a job or hook into the lines of a log view. */
export const splitLog = (log: string): readonly { readonly key: number; readonly text: string }[] =>
  log === '' ? [] : log.split('\n').map((line, key) => ({ key, text: cleanLogLine(line) }));

/** Drops the oldest lines beyond the limit. */
export const appendLines = <T>(lines: readonly T[], added: readonly T[]): readonly T[] =>
  [...lines, ...added].slice(-MAX_LOG_LINES);
