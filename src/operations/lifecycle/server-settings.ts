// Reads from the command and the configuration file of a container how its Redis or Mosquitto keeps its data. The
// running server is not asked, because a restored server starts with these settings, whatever has been changed since.

import { posix } from 'node:path';
import { splitCommand } from '../../core/hook/split-command.ts';
import { getAt } from '../../core/json.ts';
import type { ContainerSettings } from '../../core/takeover/settings.ts';

/** What can be seen of one server in one container. */
export interface ServerFacts {
  /** The command lines of the server's processes. There are none if only a data file has given the server away. */
  readonly commandLines: readonly string[];
  readSettings(): Promise<ContainerSettings>;
  /** Returns null if the container has no regular file at that absolute path. */
  readFile(path: string): Promise<string | null>;
}

/** The name of a setting in lower case, followed by its values. */
type Directive = readonly string[];

const MAX_INCLUDED_FILES = 16;
/** A file that cannot be read may set anything. Later settings still override it. */
const UNREAD_FILE: readonly Directive[] = [
  ['appendonly', 'unknown'],
  ['save', 'unknown'],
];

/** Returns `snapshots`, which is Redis's default, if the settings cannot be found. */
export async function findRedisPersistence(
  facts: ServerFacts,
  program: RegExp,
): Promise<'append-only' | 'snapshots' | 'nothing'> {
  // The container's command can describe only one server.
  const directives = facts.commandLines.length > 1 ? null : await readRedisDirectives(facts, program);
  const findValue = (name: string): string | undefined =>
    directives
      ?.findLast(([key]) => key === name)
      ?.slice(1)
      .join(' ')
      .toLowerCase();
  const appendOnly = findValue('appendonly') ?? 'no';
  if (appendOnly === 'yes') return 'append-only';
  return appendOnly === 'no' && findValue('save') === '' ? 'nothing' : 'snapshots';
}

/** Returns the settings in the order in which Redis applies them, or null if they cannot be found. */
async function readRedisDirectives(facts: ServerFacts, program: RegExp): Promise<readonly Directive[] | null> {
  // Redis overwrites the command line of its process, so the arguments must come from the container.
  const settings = await facts.readSettings();
  const args = findRedisArguments(settings, program);
  // Some images append the arguments in a variable, and others ignore the same variable.
  const mayBeOverridden = Object.values(settings.environment ?? {}).some((value) =>
    /--(?:appendonly|save)\b/.test(value ?? ''),
  );
  if (!args || mayBeOverridden) return null;
  const pending = groupRedisArguments(args);
  const directives: Directive[] = [];
  let includedCount = 0;
  for (let directive = pending.shift(); directive; directive = pending.shift()) {
    const [name, path = ''] = directive;
    directives.push(directive);
    if (name !== 'include') continue;
    if (++includedCount > MAX_INCLUDED_FILES) return null;
    const text = await facts.readFile(posix.resolve('/', settings.working_dir ?? '', path));
    pending.unshift(...(text === null ? UNREAD_FILE : parseDirectives(text, /^(?:appendonly|save|include)$/)));
  }
  return directives;
}

/** Returns null if the container's command does not show how it starts Redis. */
function findRedisArguments({ entrypoint, command }: ContainerSettings, program: RegExp): readonly string[] | null {
  const words = [...(entrypoint ?? []), ...(command ?? [])];
  const shell = words.findIndex((word, index) => /(?:^|\/)(?:ba|da|a)?sh$/.test(word) && words[index + 1]?.[0] === '-');
  const script = shell < 0 ? undefined : words.slice(shell + 1).find((word) => !word.startsWith('-'));
  const commands = script === undefined ? [words] : splitScript(script);
  const calls = commands.flatMap((call) => {
    const index = call.findIndex((word) => program.test(posix.basename(word)));
    return index < 0 ? [] : [call.slice(index + 1)];
  });
  if (calls.length > 0 || script !== undefined) return calls.length === 1 ? calls[0]! : null;
  // The entrypoint of the official images puts the program in front of options and of a configuration file.
  return command && /^-|\.conf$/.test(command[0] ?? '') ? command : null;
}

const splitScript = (script: string): readonly (readonly string[])[] =>
  script
    .replaceAll('\\\n', ' ')
    .split(/[\n;&|]/)
    .map((line) => splitWords(line.replace(/(?:^|\s)#.*/, '')) ?? []);

/** Each `--NAME` starts a directive. What comes before the first is the configuration file. */
function groupRedisArguments(args: readonly string[]): Directive[] {
  const directives: string[][] = [];
  for (const word of args) {
    if (word.startsWith('--')) directives.push([...(splitWords(word.slice(2).toLowerCase()) ?? [])]);
    else if (directives.length === 0) directives.push(['include', word]);
    else directives.at(-1)!.push(word);
  }
  return directives;
}

/** Whether Mosquitto saves its messages. It answers true if that cannot be ruled out. */
export async function hasMosquittoPersistence({ commandLines, readSettings, readFile }: ServerFacts): Promise<boolean> {
  const [line] = commandLines;
  if (line === undefined || commandLines.length > 1) return true;
  const paths = [...line.matchAll(/ (?:-c|--config-file) (\S+)/g)].map(([, path = '']) => path);
  // Mosquitto reads no configuration file unless it is told to, and persists nothing by default.
  if (paths.length !== 1) return paths.length > 0;
  const text = await readFile(posix.resolve('/', (await readSettings()).working_dir ?? '', paths[0]!));
  if (text === null) return true;
  return parseDirectives(text, /^(?:persistence|include_dir)$/).some(
    ([name, value]) => name === 'include_dir' || (value !== 'false' && value !== '0'),
  );
}

/** Parses the lines of a configuration file that set one of the wanted settings. */
const parseDirectives = (text: string, wanted: RegExp): readonly Directive[] =>
  text.split('\n').flatMap((line) => {
    const [, name = '', values = ''] = /^\s*(\S+)(.*)/.exec(line) ?? [];
    return wanted.test(name.toLowerCase()) ? [[name.toLowerCase(), ...(splitWords(values) ?? [values])]] : [];
  });

/** Returns null if a quote is not closed. */
function splitWords(line: string): readonly string[] | null {
  try {
    return splitCommand(line);
  } catch {
    return null;
  }
}

/** By default, the name of a snapshot has a placeholder for the time, so no snapshot replaces an older one. */
export async function hasDatedDragonflySnapshots({ commandLines, readSettings }: ServerFacts): Promise<boolean> {
  const fallback = getAt(await readSettings(), ['environment', 'DFLY_dbfilename']) ?? 'dump-{timestamp}';
  return commandLines.some((line) => `${/.* --?dbfilename[= ]?(\S*)/.exec(line)?.[1] ?? fallback}`.includes('{'));
}
