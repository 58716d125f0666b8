// Every `windlass …` command in a message, a help text, a schema or a page must pass the real command line parser.
import { globSync, readFileSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parseCommandLine } from '../../src/cli/cli.ts';
import type { Flags } from '../../src/cli/command.ts';
import { EXIT } from '../../src/cli/exit-codes.ts';
import { formatApproveCommand, formatRejectCommand, formatRestoreCommand } from '../../src/core/request/commands.ts';
import { formatAccept } from '../../src/core/start-check/stake.ts';
import { listSourceTexts, UNKNOWN } from './source-texts.ts';

const ROOT = resolve(import.meta.dirname, '../..');

/** The values of expressions that hold a command's name or a flag. Without an entry here, such a suggestion fails. */
const EXPRESSIONS: Record<string, Record<string, string[]>> = {
  'src/cli/commands/deploy/reconcile.ts': { flag: ['without-data', 'accept-loss', 'skip-rehearsal'] },
  'src/cli/commands/requests/approve.ts': {
    action: ['approve', 'reject', 'withdraw'],
    "path.join(' ')": ['approve', 'reject', 'withdraw', 'request sign'],
  },
  'src/cli/commands/stack/lifecycle.ts': { action: ['start', 'stop', 'restart'] },
};
/** These files take the command's name from the registry, or print the version after the program's name. */
const GENERIC_FILES = ['src/cli/cli.ts', 'src/cli/help.ts', 'src/cli/remote.ts', 'src/main.ts'];
/** Text after the word `windlass` that is not meant as a command. */
const NOT_COMMANDS = /^(?:windlass |store (?:keys|names) v1|needs Node|commands in a git clone|exited\b)/;

/** The program's name, unless it is part of a path or the value of another program's flag. */
const PROGRAM_NAME = new RegExp(
  `(?:(?<![\\w./=@:-]|(?<!\\S)--?[a-z]+ )|(?<=bin/))windlass(?: --)? (?=[a-zA-Z${UNKNOWN}]|--?[a-z])`,
  'g',
);
const SHELL_END = /\s(?:\\?\||&|\d?>|<\s|#)|[;)]|$/;
/** Without backticks, a command also ends where its line ends or its sentence goes on. */
const PROSE_END = /[\n`]|(?<! )[,.:](?:\s|$)| {2}|\s(?:\(|(?:or|on|and|with)\s)|$/;

interface Suggestion {
  readonly line: string;
  /** Text in backticks may name a command or a flag without its arguments, unless the reader is told to run it. */
  readonly isMention: boolean;
}

function findSuggestions(source: string): Suggestion[] {
  const text = source.replaceAll(/ *\\\n\s*/g, ' ');
  return [...text.matchAll(PROGRAM_NAME)].flatMap(({ 0: name, index }) => {
    const before = text.slice(Math.max(0, index - 20), index);
    const isQuoted = before.endsWith('`');
    const rest = text
      .slice(index + name.length)
      .replaceAll(/(?<=[ =])(?:"[^"\n`]*"|'[^'\n`]*'|\$\([^)\n]*\))/g, 'TEXT');
    const span = rest.slice(0, rest.search(isQuoted ? /`|$/ : PROSE_END));
    const line = span.slice(0, span.search(SHELL_END)).replaceAll(/\s+/g, ' ').replace(/["']$/, '').trim();
    return NOT_COMMANDS.test(line) ? [] : [{ line, isMention: isQuoted && !/\brun:?\s+`$/i.test(before) }];
  });
}

/** Checks what the parser leaves to the command, as far as its usage line states it. */
function findUsageError(usage: string, args: readonly string[], flags: Flags, isMention: boolean): string | null {
  // A third word, as in `trust policy new`.
  const verbs = /^[a-z]+ \| /.test(usage) ? usage.match(/\b[a-z]+\b/g) : null;
  if (verbs !== null && ![...verbs, 'VALUE'].includes(args[0]!)) return `unknown subcommand ${args[0]}`;
  if (isMention || (usage.includes(' | ') && args.length > 0)) return null;
  const required = usage.replaceAll(/\[[^\]]*\]/g, '').match(/--[a-z-]+(?: \w+\|--[a-z-]+)?/g) ?? [];
  const missing = required.find((choice) => !choice.match(/(?<=--)[a-z-]+/g)!.some((name) => name in flags));
  return missing === undefined ? null : `incomplete, the usage is ${usage}`;
}

function findParseError(argv: readonly string[], isMention: boolean): string | null {
  try {
    const parsed = parseCommandLine(argv, {});
    if (parsed.kind === 'help') return parsed.code === EXIT.done || isMention ? null : 'missing subcommand';
    return findUsageError(parsed.command.usage, parsed.args, parsed.flags, isMention);
  } catch (error) {
    return (error as Error).message.split('\n')[0]!;
  }
}

function findError({ line, isMention }: Suggestion): string | null {
  // src/main.ts answers these before the parser is loaded.
  if (line === '--version' || line === 'version') return null;
  const words = line
    .replace(/^COMMAND\b.*/, '--help')
    .replaceAll(/[[\]]/g, '')
    .replaceAll('|--', ' --')
    .split(' ');
  const isCut = /^(?:…|\.\.\.)$/.test(words.at(-1)!);
  const argv = isCut ? words.slice(0, -1) : words;
  const mayLackWords = isMention || isCut;
  const errors = (mayLackWords ? [0, 1, 2] : [0]).map((count) =>
    findParseError([...argv, ...Array(count).fill('VALUE')], mayLackWords),
  );
  return errors.includes(null) ? null : errors[0]!;
}

function readTexts(file: string): readonly string[] {
  const content = readFileSync(join(ROOT, file), 'utf8');
  if (!content.includes('windlass ')) return [];
  if (file.endsWith('.json')) return listSourceTexts(`(${content})`);
  return /\.tsx?$/.test(file) ? listSourceTexts(content, EXPRESSIONS[file], file.endsWith('x')) : [content];
}

const listErrors = (texts: readonly string[]): string[] =>
  texts.flatMap(findSuggestions).flatMap((suggestion) => findError(suggestion) ?? []);

describe('suggested commands', () => {
  it.each([
    ['messages and help texts', 300, ['src/**/*.ts']],
    ['the dashboard', 3, ['dashboard/src/**/*.{ts,tsx}']],
    ['schemas', 20, ['schemas/**/*.json']],
    ['pages', 300, ['*.md', '{bench,dashboard/src,docs,src,test}/**/*.md', 'fixtures/*/README.md']],
    ['apps and deployment files', 10, ['{apps,deploy}/**']],
  ])('in %s exist with those flags and arguments', (_, atLeast, patterns) => {
    const found = globSync(patterns, { cwd: ROOT })
      .filter((file) => statSync(join(ROOT, file)).isFile())
      .flatMap((file) => readTexts(file).flatMap((text) => findSuggestions(text).map((one) => ({ file, ...one }))))
      .filter(({ file, line }) => !(GENERIC_FILES.includes(file) && line.startsWith(UNKNOWN)));
    const errors = found.flatMap((one) => {
      const error = findError(one);
      return error === null ? [] : [`${one.file}: windlass ${one.line}: ${error}`];
    });
    expect([...new Set(errors)].join('\n')).toBe('');
    expect(found.length).toBeGreaterThanOrEqual(atLeast);
  });

  it('that are built word by word exist too', () => {
    const restore = { archive: 'latest', reason: 'lost data' };
    const commands = [
      formatApproveCommand({ id: 'undo', subject: 'a'.repeat(64) }),
      formatRejectCommand('undo'),
      formatAccept('shop', ['without-data', 'accept-loss']),
      formatRestoreCommand({ ...restore, target: { stack: 'shop' }, publish: '--pr' }),
      formatRestoreCommand({ ...restore, target: { stacks: ['shop', 'db'] }, publish: '--push' }),
    ];
    expect(commands.flatMap(findSuggestions)).toHaveLength(commands.length);
    expect(listErrors(commands)).toEqual([]);
  });
});

describe('the search for suggested commands', () => {
  it.each([
    'requested with `windlass stop`',
    'see `windlass backups\nlost`',
    'see `windlass trust policy edit`',
    'see `windlass get --yes`',
    'see `windlass get shop blog`',
    'see `windlass get -o yaml`',
    'see `windlass apply --server URL`',
    'run `windlass resume`',
    'run `windlass backups`',
    'run `windlass reconcile`',
    'run `windlass request purge shop --volumes all`',
    '$ windlass logs # of all stacks',
    'git push && windlass wait shop \\\n  --until Ready',
    'ExecStart=/usr/bin/windlass serve',
    'npm run windlass -- deploy',
    'windlass get -o json | windlass import',
  ])('reports %j', (text) => expect(listErrors([text])).toHaveLength(1));

  it.each([
    'f(`windlass logs #{stack} --until #{time}`)',
    'f(`windlass #{verb} shop`)',
    'f(`windlass get#{all ? " --all" : ""}`)',
    'const start = "windlass resume shop"; f(`#{start} --force`)',
    'f("windlass diff " + stack + " " + service)',
    'f(<p>Run <code>windlass stop {stack}</code> now</p>)',
  ])('reports the code %j', (code) => {
    expect(listErrors(listSourceTexts(code.replaceAll('#', '$'), {}, true))).toHaveLength(1);
  });
});
