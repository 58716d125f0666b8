// Runs one command line: finds the command, parses its flags and returns the exit code.

import { parseArgs } from 'node:util';
import type { SharedServices } from '../app/remote/shared-services.ts';
import { oneLine } from '../core/escape-text.ts';
import { getErrorMessage } from '../core/fault.ts';
import { omitUndefined } from '../core/json.ts';
import { findClosestMatch } from '../core/spec/suggest.ts';
import { UsageError } from '../core/usage-error.ts';
import { runWithCloneHint } from './clone-hint.ts';
import {
  type Command,
  type CommandContext,
  type CommandPorts,
  type Flag,
  type Flags,
  listCommandNames,
  type OpenedApp,
  type ServerOptions,
} from './command.ts';
import { EXIT } from './exit-codes.ts';
import { formatCommandHelp, formatFlagsHelp, formatGroupHelp, formatHelp, GLOBAL_FLAGS } from './help.ts';
import type { Io } from './io.ts';
import { COMMANDS } from './registry.ts';
import { type Environment, readCredentials, selectServer } from './remote.ts';
import { type AddressSources, resolveStackArguments } from './stack-arguments.ts';
import { suggestCommand, suggestSubcommand } from './suggest-command.ts';

export interface CliOptions extends AddressSources, CommandPorts {
  readonly io: Io;
  readonly argv: readonly string[];
  readonly hasState?: (flags: Flags) => Promise<boolean>;
  readonly bundled?: () => Promise<Readonly<Record<string, string>>>;
  /** Supplies WINDLASS_SERVER and the credentials for it. */
  readonly env?: Environment;
  readonly connect?: (server: ServerOptions) => Promise<SharedServices>;
  readonly stop: AbortSignal;
  readonly forceStop: AbortSignal;
  /** Called once the command is identified, before it runs. */
  readonly onCommand?: (command: Command) => void;
}

export async function runCli(options: CliOptions): Promise<number> {
  const code = await runCommand(options);
  // `backup list` is a valid command line, for a stack named list, so `backups list` is suggested only after the
  // command has failed.
  const [first = '', second = ''] = findPositionalIndexes(options.argv).map((index) => options.argv[index]);
  const intended = code !== EXIT.done && isCommand(first) ? suggestSubcommand(first, second) : undefined;
  if (intended) options.io.log(`did you mean \`windlass ${intended}\`?`);
  return code;
}

const isCommand = (name: string): boolean => COMMANDS.some(({ path }) => path.join(' ') === name);

async function runCommand(options: CliOptions): Promise<number> {
  const { io } = options;
  let opened: Promise<OpenedApp> | null = null;
  const close = async (): Promise<void> => {
    const handle = await opened?.catch(() => null);
    opened = null;
    await handle?.close();
  };
  try {
    const parsed = parseCommandLine(options.argv, options.env ?? {}, !Number.isFinite(io.width));
    if (parsed.kind === 'help') {
      if (parsed.code === EXIT.done) io.print(parsed.text);
      else io.log(parsed.text);
      return parsed.code;
    }
    const { command, flags, args, server } = parsed;
    options.onCommand?.(command);
    const open: CommandContext['open'] = (needs = 'source', overrides = {}) => {
      if (server !== null) throw new Error(`${command.path.join(' ')} opened the local state despite --server`);
      opened ??= options.open({ ...flags, ...overrides }, needs);
      return opened;
    };
    // A read-only command stops when its output pipe closes. A command that makes changes runs to completion.
    const stop = command.drains ? options.stop : AbortSignal.any([options.stop, io.closed]);
    const remote = server === null ? null : await connect(options, server, flags, stop);
    const { rawObjects, clone, connectForge, checkout, surveyEngines, newHost, setupHost } = options;
    return await runWithCloneHint(command, {
      io,
      ...(await resolveStackArguments(command, { flags, args }, options, remote)),
      json: flags['output'] === 'json',
      commands: COMMANDS,
      open,
      close,
      openApp: async (needs) => (await open(needs)).app,
      openServices: async (needs) => remote ?? (await open(needs)).app,
      isRemote: remote !== null,
      ...omitUndefined({ rawObjects, clone, connectForge, checkout, surveyEngines, newHost, setupHost }),
      hasState: async () => (await options.hasState?.(flags)) ?? false,
      runCommand: (argv, env) => runCommand({ ...options, argv, env: { ...options.env, ...env } }),
      env: options.env ?? {},
      bundled: options.bundled ?? (async () => ({})),
      call: { signal: options.forceStop, stop, trigger: 'cli', note: (line) => io.log(oneLine(line)) },
      stop,
    });
  } catch (error) {
    if (io.closed.aborted && !options.stop.aborted) return EXIT.done;
    const { reportError } = await import('./report-error.ts');
    return reportError(io, error);
  } finally {
    await close();
  }
}

async function connect(options: CliOptions, address: string, flags: Flags, stop: AbortSignal): Promise<SharedServices> {
  const { io, env = {} } = options;
  if (!options.connect) throw new UsageError('--server is not available in this program');
  io.sanitiseAllOutput();
  return options.connect({ address, ...(await readCredentials(flags, env)), warn: (line) => io.log(line), stop });
}

type HelpPage = { readonly kind: 'help'; readonly text: string; readonly code: number };
type Route = HelpPage | { readonly kind: 'run'; readonly command: Command; readonly rest: readonly string[] };
type Invocation = Pick<CommandContext, 'flags' | 'args'> & { kind: 'run'; command: Command; server: string | null };

/** Checks a command line against the command's declaration, and runs nothing. Throws UsageError. */
export function parseCommandLine(argv: readonly string[], env: Environment, isPiped = false): HelpPage | Invocation {
  const route = routeCommand(argv);
  if (route.kind === 'help') return route;
  const { command } = route;
  const { flags, args } = parse(command, route.rest);
  if (flags['help']) return { kind: 'help', text: formatCommandHelp(command, isPiped), code: EXIT.done };
  const output = flags['output'];
  const outputs = command.outputs ?? ['json'];
  if (typeof output === 'string' && !outputs.includes(output))
    throw new UsageError(
      outputs.length === 0
        ? `windlass ${command.path.join(' ')} does not support -o`
        : `-o takes ${outputs.join(' or ')}, not ${output}`,
    );
  checkArity(command, args);
  return { kind: 'run', command, flags, args, server: selectServer(command, flags, env) };
}

/** Finds the command or help page that `argv` selects. Global flags may precede the command name. */
function routeCommand(argv: readonly string[]): Route {
  const wantsHelp = argv.includes('--help') || argv.includes('-h');
  const wantsAll = argv.includes('--all');
  const indexes = findPositionalIndexes(argv);
  const [first, second, third] = indexes.map((index) => argv[index] ?? '');
  if (first === undefined) {
    const unknown = argv.find((arg) => arg.startsWith('-') && !isGlobal(arg) && arg !== '--all');
    if (unknown !== undefined) throw new UsageError(describeUnknownFlag(unknown, GLOBAL_FLAGS, 'windlass --help'));
    return { kind: 'help', text: formatHelp(COMMANDS, wantsAll), code: wantsHelp ? EXIT.done : EXIT.usage };
  }
  if (first === 'help') return routeHelp(second, third, wantsAll);
  const group = COMMANDS.filter((candidate) => listCommandNames(candidate).includes(first));
  const [firstMatch] = group;
  if (firstMatch?.path.length === 1)
    return { kind: 'run', command: firstMatch, rest: omitIndexes(argv, indexes.slice(0, 1)) };
  if (firstMatch) {
    const command = group.find((candidate) => candidate.path[1] === second);
    if (command) return { kind: 'run', command, rest: omitIndexes(argv, indexes.slice(0, 2)) };
    const fallback = second === undefined && !wantsHelp ? group.find(({ isDefault }) => isDefault) : undefined;
    if (fallback) return { kind: 'run', command: fallback, rest: omitIndexes(argv, indexes.slice(0, 1)) };
    if (second === undefined)
      return { kind: 'help', text: formatGroupHelp(first, group), code: wantsHelp ? EXIT.done : EXIT.usage };
    const subcommands = group.map((candidate) => candidate.path[1] ?? '');
    throw new UsageError(
      `${describeUnknownCommand(`${first} ${second}`, suggestSubcommand(first, second))}\n  known    ${subcommands.join(', ')}\n  help     windlass ${first} --help`,
    );
  }
  throw new UsageError(`${describeUnknownCommand(first, suggestCommand(first))}\n  help     windlass --help`);
}

const describeUnknownCommand = (name: string, intended: string | undefined): string =>
  `unknown command ${name}${intended === undefined ? '' : `; did you mean ${intended}?`}`;

function routeHelp(first: string | undefined, second: string | undefined, wantsAll: boolean): Route {
  if (first === undefined) return { kind: 'help', text: formatHelp(COMMANDS, wantsAll), code: EXIT.done };
  if (first === 'flags') return { kind: 'help', text: formatFlagsHelp(), code: EXIT.done };
  const group = COMMANDS.filter((candidate) => listCommandNames(candidate).includes(first));
  const command = group.find((candidate) => candidate.path.length === 1 || candidate.path[1] === second);
  if (command) return { kind: 'help', text: formatCommandHelp(command), code: EXIT.done };
  if (group.length > 0) return { kind: 'help', text: formatGroupHelp(first, group), code: EXIT.done };
  throw new UsageError(`${describeUnknownCommand(first, suggestCommand(first))}\n  help     windlass --help`);
}

/** Returns the indexes of the arguments that are neither flags nor the values of global flags. */
function findPositionalIndexes(argv: readonly string[]): number[] {
  const indexes: number[] = [];
  for (let index = 0; index < argv.length; index++) {
    const arg = argv[index] ?? '';
    if (arg === '--') break;
    if (!arg.startsWith('-') || arg === '-') indexes.push(index);
    else if (findGlobalFlag(arg)?.type === 'string' && !/^--.*=|^-[^-]./.test(arg)) index++;
  }
  return indexes;
}

const findGlobalFlag = (arg: string): Flag | undefined =>
  arg.startsWith('--')
    ? GLOBAL_FLAGS[arg.slice(2).split('=')[0] ?? '']
    : Object.values(GLOBAL_FLAGS).find((flag) => flag.short !== undefined && flag.short === arg[1]);
const isGlobal = (arg: string): boolean => findGlobalFlag(arg) !== undefined;

const omitIndexes = (argv: readonly string[], indexes: readonly number[]): string[] =>
  argv.filter((_, index) => !indexes.includes(index));

function checkArity(command: Command, args: readonly string[]): void {
  const [min, max] = command.arity;
  if (args.length >= min && args.length <= max) return;
  const commandLine = `windlass ${command.path.join(' ')}`;
  throw new UsageError(
    `${args.length < min ? 'missing argument' : `unexpected argument ${args[max]}`}\n  usage    ${`${commandLine} ${command.usage}`.trimEnd()}\n  example  ${command.example}\n  help     ${commandLine} --help`,
  );
}

function parse(command: Command, rest: readonly string[]): { readonly flags: Flags; readonly args: readonly string[] } {
  const known: Readonly<Record<string, Flag>> = { ...GLOBAL_FLAGS, ...command.flags };
  const options = Object.fromEntries(
    Object.entries(known).map(([name, flag]) => [
      name,
      { type: flag.type, ...(flag.short ? { short: flag.short } : {}), ...(flag.multiple ? { multiple: true } : {}) },
    ]),
  );
  try {
    const { values, positionals } = parseArgs({ args: [...rest], options, allowPositionals: true, strict: true });
    return { flags: values as Flags, args: positionals };
  } catch (error) {
    const message = getErrorMessage(error);
    const help = `windlass ${command.path.join(' ')} --help`;
    const flag = /'(--?[^'\s,]+)/.exec(message)?.[1] ?? '';
    if (/^Unknown option/.test(message)) throw new UsageError(describeUnknownFlag(flag, known, help));
    throw new UsageError(`${message.split('\n')[0]}\n  help     ${help}`);
  }
}

function describeUnknownFlag(arg: string, known: Readonly<Record<string, Flag>>, help: string): string {
  const name = arg.replace(/^-+/, '').split('=')[0] ?? '';
  const suggestion = name.length > 1 ? findClosestMatch(name, Object.keys(known)) : null;
  return `unknown flag ${arg.split('=')[0]}${suggestion ? `; did you mean --${suggestion}?` : ''}\n  help     ${help}`;
}
