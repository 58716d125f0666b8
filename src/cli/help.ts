// Generates help text from the command declarations, so that it always matches the parser.
import type { Command, Flag } from './command.ts';
import { formatTable } from './views/table.ts';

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
    help: 'the controller configuration; default: ./windlass.yaml, if present',
  },
  host: { type: 'string', value: 'unix:///…', help: 'the Docker engine; default: the one that the docker client uses' },
  settle: { type: 'string', value: '10s', help: 'how long a stack must stay healthy for a deploy to succeed' },
  output: { type: 'string', short: 'o', value: 'json', help: 'machine-readable output format' },
  help: { type: 'boolean', short: 'h', help: 'show help' },
};

const formatFlagRow = ([name, flag]: [string, Flag]): string[] => [
  `  ${flag.short ? `-${flag.short}, ` : '    '}--${name}${flag.value ? ` ${flag.value}` : ''}`,
  flag.help,
];

const formatCommandRow = (command: Command): string[] => [
  `  ${`${command.path.join(' ')} ${command.usage}`.trimEnd()}`,
  command.summary,
];
const formatSection = (title: string, rows: readonly string[][]): string =>
  formatTable([title, ''], rows, Number.POSITIVE_INFINITY);

/** Breaks a paragraph at spaces into lines of at most 80 columns. */
const wrapParagraph = (text: string): string => text.replace(/(.{1,80})(?: |$)/g, '$1\n').trimEnd();

export function formatHelp(commands: readonly Command[]): string {
  return [
    'windlass: keeps Docker Compose stacks in sync with a git repository',
    '',
    'usage:   windlass COMMAND [ARGUMENTS] [FLAGS]',
    'example: windlass plan --source https://git.example.org/fleet.git',
    '',
    formatSection('commands', commands.map(formatCommandRow)),
    '',
    formatSection('global flags', Object.entries(GLOBAL_FLAGS).map(formatFlagRow)),
    '',
    'Run `windlass COMMAND --help` for details, or `windlass explain CODE` to explain an error.',
    'exit codes: 0 done, 1 failed, 2 changes present, 3 usage or invalid spec, 4 declined, 5 refused by trust, 6 locked',
  ].join('\n');
}

export function formatGroupHelp(name: string, group: readonly Command[]): string {
  return [
    formatSection(`windlass ${name}`, group.map(formatCommandRow)),
    '',
    `example: ${group[0]?.example ?? ''}`,
    `Run \`windlass ${name} ${group[0]?.path[1] ?? ''} --help\` for details.`,
  ].join('\n');
}

export function formatCommandHelp(command: Command): string {
  const outputs = command.outputs ?? ['json'];
  const globalFlags = Object.entries(GLOBAL_FLAGS)
    .filter(([name]) => name !== 'output' || outputs.length > 0)
    .map(([name, flag]): [string, Flag] =>
      name === 'output' ? [name, { ...flag, value: outputs.join('|') }] : [name, flag],
    );
  const commandFlags = Object.entries(command.flags ?? {});
  return [
    command.summary,
    '',
    ...(command.details ? [wrapParagraph(command.details), ''] : []),
    `usage:   windlass ${command.path.join(' ')} ${command.usage}`.trimEnd(),
    `example: ${command.example}`,
    '',
    ...(commandFlags.length > 0 ? [formatSection('flags', commandFlags.map(formatFlagRow)), ''] : []),
    formatSection('global flags', globalFlags.map(formatFlagRow)),
  ].join('\n');
}
