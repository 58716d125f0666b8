// Builds Markdown in which untrusted text stays text on GitHub, GitLab and Gitea.
//
// Backslash escapes are not enough: forges find mentions, issue references and links after they render the Markdown.
// They all skip code, so every word that could mean something is put into a code span.

import { escapeInvisible } from '../escape-text.ts';

const MAX_INLINE_LENGTH = 1_000;
const MAX_LINE_LENGTH = 500;

/** Letters and digits, joined by single hyphens or apostrophes, with ordinary punctuation around them. */
const PLAIN_WORD = /^[("']?[\p{L}\p{N}]+(?:['-][\p{L}\p{N}]+)*[)"']?[.,;:?]?$/u;
/** Plain words that forges link anyway: commit IDs, and issue keys such as GH-1. */
const REFERENCE = /\b(?:[0-9a-f]{7,}|gh-\d+)\b/i;
const ISSUE_KEY = /\b[A-Z][A-Z0-9]*-\d+\b/;

function shorten(value: string, maxLength: number): string {
  return value.length <= maxLength ? value : `${value.slice(0, maxLength).replace(/[\ud800-\udbff]$/, '')}…`;
}

const toLine = (value: string): string =>
  escapeInvisible(shorten(value, MAX_INLINE_LENGTH).replaceAll(/\s+/g, ' ').trim());

function chooseFence(content: string, minLength: number): string {
  const longest = (content.match(/`+/g) ?? []).reduce((max, run) => Math.max(max, run.length), 0);
  return '`'.repeat(Math.max(minLength, longest + 1));
}

function toSpan(line: string): string {
  const fence = chooseFence(line, 1);
  const padding = fence.length > 1 ? ' ' : '';
  return `${fence}${padding}${line}${padding}${fence}`;
}

/** A code span on one line, for names, paths and IDs. */
export function code(value: string): string {
  const line = toLine(value);
  return line === '' ? '' : toSpan(line);
}

/** Untrusted prose on one line. Parts in backticks stay code. Put a space between this and any other span. */
export function text(value: string): string {
  const words = toLine(value).match(/`[^`]+`[.,;:]?(?= |$)|[^ ]+/g) ?? [];
  return words
    .map((word, index) => {
      const quoted = /^`([^`]+)`([.,;:]?)$/.exec(word);
      if (quoted) return `${toSpan(quoted[1] ?? '')}${quoted[2]}`;
      const startsList = index === 0 && /^\d+[.)]/.test(word);
      if (PLAIN_WORD.test(word) && !REFERENCE.test(word) && !ISSUE_KEY.test(word) && !startsList) return word;
      // A parenthesis that an earlier word has opened is no part of this one.
      const ending = word.includes('(') ? /^(.+?)([.,;:]?)$/ : /^(.+?)(\)?[.,;:]?)$/;
      const [, body = word, punctuation = ''] = ending.exec(word) ?? [];
      return `${toSpan(body)}${punctuation}`;
    })
    .join(' ');
}

/** A fenced block that its content cannot close. It must start a line, outside any list. */
export function codeBlock(content: string, language = ''): string {
  const body = content
    .split(/\r\n?|\n/)
    // GitLab runs a line that starts with a slash as a quick action.
    .map((line) => escapeInvisible(shorten(line, MAX_LINE_LENGTH).replaceAll('\t', '  ')).replace(/^\//, ' /'))
    .join('\n');
  const fence = chooseFence(body, 3);
  return `${fence}${language}\n${body}\n${fence}`;
}

/** The cells are Markdown: pass untrusted values through `text` or `code`. */
export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  // Renderers disagree on a backslash before an escaped pipe, so the two are kept apart.
  const formatCell = (cell: string): string => cell.replaceAll('\\|', '\\ |').replaceAll('|', '\\|');
  const formatRow = (cells: readonly string[]): string => `| ${cells.map(formatCell).join(' | ')} |`;
  return [formatRow(header), `|${'---|'.repeat(header.length)}`, ...rows.map(formatRow)].join('\n');
}

/** The items are Markdown, one line each. */
export const list = (items: readonly string[]): string => items.map((item) => `- ${item}`).join('\n');

/** Joins paragraphs, tables and other blocks, and leaves out the empty ones. */
export const joinBlocks = (blocks: readonly (string | null)[]): string => blocks.filter(Boolean).join('\n\n');

/** Cuts a document to `maxBytes` of UTF-8 between two lines, closes an open code block and appends `notice`. */
export function limitSize(markdown: string, maxBytes: number, notice = '*Shortened to fit the size limit.*'): string {
  const measure = (part: string): number => new TextEncoder().encode(part).length;
  if (measure(markdown) <= maxBytes) return markdown;
  const kept: string[] = [];
  let openFence = '';
  let size = measure(notice) + 1;
  for (const line of markdown.split('\n')) {
    const fence = /^(`{3,})[a-z]*$/.exec(line)?.[1] ?? '';
    const nextFence = openFence === '' ? fence : line === openFence ? '' : openFence;
    size += measure(line) + 1;
    if (size + nextFence.length + 1 > maxBytes) break;
    kept.push(line);
    openFence = nextFence;
  }
  return [...kept, ...(openFence === '' ? [] : [openFence]), '', notice].join('\n');
}
