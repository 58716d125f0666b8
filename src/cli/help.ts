// Generates help text from the command declarations, so that it always matches the parser.

import type { Command, Flag } from './command.ts';
import { DAILY_COMMANDS, groupByTask } from './help-sections.ts';
import { SERVER_FLAGS } from './remote.ts';
import { type Definition, formatDefinitions, wrapShellCommand, wrapText } from './views/wrap.ts';

export const GLOBAL_FLAGS: Readonly<Record<string, Flag>> = {
  source: {
    type: 'string',
    value: 'URL-OR-PATH',
    help: 'the repository; also WINDLASS_SOURCE, or `sources` in windlass.yaml',
  },
  ref: {
    type: 'string',
    value: 'REF',
    help: "the branch or tag; default: main, or else the repository's default branch",
  },
  state: { type: 'string', value: 'DIR', help: 'the state directory; also WINDLASS_STATE' },
  overlay: { type: 'string', value: 'DIR', help: 'the directory of untracked files and data; also WINDLASS_OVERLAY' },
  config: {
    type: 'string',
    value: 'FILE',
    help: 'the controller configuration; default: ./windlass.yaml, or else that of the controller',
  },
  host: { type: 'string', value: 'ADDRESS', help: "the engine of the node local; default: the docker client's" },
  settle: { type: 'string', value: '10s', help: 'how long a stack must stay healthy for a deploy to succeed' },
  server: { type: 'string', value: 'URL', help: "use a controller's HTTP API; also WINDLASS_SERVER" },
  'token-file': {
    type: 'string',
    value: 'FILE',
    help: 'the token for --server; also WINDLASS_API_TOKEN_FILE or WINDLASS_API_TOKEN',
  },
  'ca-file': { type: 'string', value: 'FILE', help: 'the certificate authority of --server; also WINDLASS_CA_FILE' },
  output: { type: 'string', short: 'o', value: 'json', help: 'machine-readable output format' },
  help: { type: 'boolean', short: 'h', help: 'show help' },
};

export const formatFlag = (name: string, flag: Flag): string =>
  `${flag.short ? `-${flag.short}, ` : ''}--${name}${flag.value ? ` ${flag.value}` : ''}`;

export const formatUsage = (command: Command): string => `${command.path.join(' ')} ${command.usage}`.trimEnd();

const describeFlag = ([name, flag]: [string, Flag]): Definition => [
  `${flag.short ? '' : '    '}${formatFlag(name, flag)}`,
  flag.help,
];

const describeCommand = ({ path, aliases = [], summary }: Command): Definition => [
  [path.join(' '), ...aliases].join(', '),
  summary,
];

function listDailyCommands(commands: readonly Command[]): readonly string[] {
  const daily = DAILY_COMMANDS.flatMap((name) => commands.filter(({ path }) => path.join(' ') === name));
  const others = new Set(commands.filter((command) => !daily.includes(command)).map(({ path }) => path[0]));
  return [
    formatDefinitions('Daily commands', daily.map(describeCommand)),
    '',
    'First steps:   init, then setup, then protect',
    wrapText([...others].sort().join(', '), 'More commands: '),
  ];
}

const listAllCommands = (commands: readonly Command[]): readonly string[] =>
  groupByTask(commands).flatMap((section) => [
    formatDefinitions(section.title, section.commands.map(describeCommand)),
    '',
  ]);

export function formatHelp(commands: readonly Command[], showsAll: boolean): string {
  const globalFlags = Object.keys(GLOBAL_FLAGS).map((name) => `--${name}`);
  return [
    'windlass: keeps Compose and Swarm stacks in sync with a git repository',
    'usage: windlass COMMAND [ARGUMENTS] [FLAGS]',
    '',
    ...(showsAll ? listAllCommands(commands) : listDailyCommands(commands)),
    wrapText(globalFlags.join(', '), 'Global flags:  '),
    'Exit codes:    0 done, 1 failed, 2 changes present, 3 usage or invalid spec,',
    '               4 declined, 5 refused by trust, 6 locked',
    '',
    ...(showsAll ? [] : ['Run `windlass help --all` for a description of every command.']),
    'Run `windlass COMMAND --help` for its subcommands, flags and an example.',
  ].join('\n');
}

export function formatGroupHelp(name: string, group: readonly Command[]): string {
  return [
    formatDefinitions(
      `windlass ${name}`,
      group.map((command) => [formatUsage(command), command.summary]),
    ),
    ...(name === 'backups' ? ['', 'To restore a stack from an archive, run `windlass request restore STACK`.'] : []),
    '',
    wrapShellCommand(group[0]?.example ?? '', 'example: '),
    `Run \`windlass ${name} ${group[0]?.path[1] ?? ''} --help\` for details.`,
  ].join('\n');
}

/**
 * Formats the help of one command. Programs read a command's flags from `--help`, so piped output also has a row for
 * each global flag.
 */
export function formatCommandHelp(command: Command, isPiped = false): string {
  const outputs = command.outputs ?? ['json'];
  const globalFlags = [
    ...(outputs.length > 0 ? [`-o ${outputs.join('|')}`] : []),
    command.remote ? '--server URL' : '--config FILE',
  ];
  const globalRows = Object.entries(GLOBAL_FLAGS)
    .filter(([name]) => (name === 'output' ? outputs.length > 0 : command.remote || !SERVER_FLAGS.includes(name)))
    .map(([name, flag]) => describeFlag([name, name === 'output' ? { ...flag, value: outputs.join('|') } : flag]));
  const commandFlags = Object.entries(command.flags ?? {});
  return [
    command.summary,
    '',
    ...(command.details ? [wrapText(command.details), ''] : []),
    wrapText(`windlass ${formatUsage(command)}`, 'usage:   '),
    ...(command.aliases ?? []).map((alias) => `alias:   windlass ${alias}`),
    wrapShellCommand(command.example, 'example: '),
    '',
    ...(commandFlags.length > 0 ? [formatDefinitions('flags', commandFlags.map(describeFlag)), ''] : []),
    isPiped
      ? formatDefinitions('global flags', globalRows)
      : `global flags: ${globalFlags.join(', ')} and more: windlass help flags`,
  ].join('\n');
}

export const formatFlagsHelp = (): string =>
  formatDefinitions('global flags', Object.entries(GLOBAL_FLAGS).map(describeFlag));
