// Reads the steps of a guide from its code blocks, and compares a command's output with the lines that the guide shows.
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';

export interface FileStep {
  readonly path: string;
  readonly text: string;
}

export interface CommandStep {
  readonly command: string;
  readonly exitCode: number;
  readonly shown: string;
}

export type Step = FileStep | CommandStep;

/**
 * Returns the steps of a page below docs/, or of one section if `page` ends in `#Heading`.
 *
 * - An `sh` block is one command that must succeed.
 * - In a `console` block, each `$ ` line is a command, followed by its output. It must succeed, unless it ends in
 *   `# exits with N`.
 * - A command that ends in `# keeps running` stays in the foreground of another terminal. A later `console` block that
 *   starts with `^C` interrupts it, and shows the rest of its output.
 * - A `yaml` block that starts with `# RELATIVE/PATH` is a file to save.
 */
export function readSteps(page: string): Step[] {
  const [file, heading] = page.split('#');
  const whole = readFileSync(resolve(import.meta.dirname, '../../../docs', file!), 'utf8');
  const text = heading === undefined ? whole : whole.split(/^## /m).find((part) => part.startsWith(`${heading}\n`));
  const steps = [...(text ?? '').matchAll(/^```(\w+)\n([\s\S]*?)^```$/gm)].flatMap(([, language, body]) =>
    parseBlock(language!, body!),
  );
  if (steps.length === 0) throw new Error(`${page} has no steps`);
  return steps;
}

function parseBlock(language: string, body: string): Step[] {
  if (language === 'sh') return [{ command: body, exitCode: 0, shown: '' }];
  if (language === 'console' && body.startsWith('^C\n')) return [parseTranscript(body)];
  if (language === 'console') return body.split(/^\$ /m).slice(1).map(parseTranscript);
  const path = /^# (\w\S*)\n/.exec(body)?.[1];
  return language === 'yaml' && path !== undefined ? [{ path, text: body }] : [];
}

function parseTranscript(transcript: string): CommandStep {
  const [command = '', ...lines] = transcript.split('\n');
  return { command, exitCode: Number(/# exits with (\d+)$/.exec(command)?.[1] ?? 0), shown: lines.join('\n') };
}

/** What differs between two runs of a command. */
const VARYING: readonly (readonly [RegExp, string])[] = [
  [/\d{4}-\d\d-\d\d[T ][\d:.]+Z?/g, 'TIME'],
  [/-\d{8}-[0-9a-f]{4}\b/g, '-REQUEST'],
  [/\b[0-9a-f]{7,}\b/g, 'HASH'],
  [/\bage1\w+|SHA256:\S+|[\w+/]{43}=/g, 'KEY'],
  [/\b\d+(?:\.\d+)? ?(?:ms|s|m(?: ?\d+s)?)\b/g, 'DURATION'],
  [/\b\d+(?:\.\d+)? (?:B|KiB|MiB)\b/g, 'SIZE'],
  [/\s+/g, ' '],
];

const normalize = (line: string): string =>
  VARYING.reduce((text, [pattern, name]) => text.replace(pattern, name), line).trim();

const toLines = (text: string): string[] => text.split('\n').map(normalize).filter(Boolean);

/**
 * Returns the first difference between a transcript and the output. `…` stands for any text in a line. The output may
 * have further lines if the transcript is empty, or has a line with only `…`.
 */
export function findDifference(shown: string, output: string): string | undefined {
  const [expected, lines] = [toLines(shown), toLines(output)];
  let next = 0;
  for (const line of expected.filter((line) => line !== '…')) {
    const parts = line.split('…');
    const pattern = new RegExp(`^${parts.map((part) => part.replace(/[^\w ]/g, '\\$&')).join('.*')}$`);
    const found = lines.findIndex((candidate, index) => index >= next && pattern.test(candidate));
    if (found < 0) return `missing: ${line}`;
    next = found + 1;
  }
  const isComplete = expected.length > 0 && !expected.includes('…');
  return isComplete && lines.length > expected.length ? 'more lines than shown' : undefined;
}
