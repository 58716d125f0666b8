// Renders the command reference from the declarations that the parser uses.
import type { Command, Flag } from '../../../src/cli/command.ts';
import { EXIT } from '../../../src/cli/exit-codes.ts';
import { formatFlag, formatUsage, GLOBAL_FLAGS } from '../../../src/cli/help.ts';
import { groupByTask } from '../../../src/cli/help-sections.ts';
import { COMMANDS } from '../../../src/cli/registry.ts';
import { code, escapeText, linkToHeading, table } from './markdown.ts';
import { findSharedRows, hasRow, type Row } from './shared-rows.ts';

const EXIT_MEANINGS: Readonly<Record<(typeof EXIT)[keyof typeof EXIT], string>> = {
  [EXIT.done]: 'done',
  [EXIT.failed]: 'failed; also an `apply` that skipped an invalid stack and deployed the others',
  [EXIT.changes]:
    'changes are present (`windlass diff`, `windlass plan --detailed-exitcode`) or must wait (`windlass run --once`)',
  [EXIT.usage]: 'wrong usage or an invalid file',
  [EXIT.declined]: 'the confirmation was declined',
  [EXIT.refused]: 'refused by trust or policy',
  [EXIT.locked]: 'another process holds the lock',
  [EXIT.inconclusive]: 'a rehearsal could not run or had no data to run on, or a drill could check only the data',
};

const isSigning = ({ path }: Command): boolean =>
  ['request sign', 'approve', 'reject', 'withdraw'].includes(path.join(' '));

const listFlags = (flags: Readonly<Record<string, Flag>> = {}): Row[] =>
  Object.entries(flags).map(([name, flag]) => [`--${name}`, formatFlag(name, flag), flag.help]);

const listSentences = ({ details }: Command): Row[] => details?.split(/(?<=\.)\s+/).map((sentence) => [sentence]) ?? [];

/** Groups of related commands. The page prints the flags and sentences that a group shares only once. */
const FAMILIES = [
  {
    title: 'Creating a request',
    commands: COMMANDS.filter((command) => command.path[0] === 'request' && !isSigning(command)),
  },
  { title: 'Signing', commands: COMMANDS.filter(isSigning) },
].map(({ title, commands }) => ({
  title,
  commands,
  flags: findSharedRows(
    commands.map(({ flags }) => listFlags(flags)),
    commands.length,
  ),
  sentences: findSharedRows(commands.map(listSentences)),
}));

const findFamily = (command: Command) => FAMILIES.find(({ commands }) => commands.includes(command));

const listFlagsBeyondFamily = (command: Command): Row[] =>
  listFlags(command.flags).filter((row) => !hasRow(findFamily(command)?.flags ?? [], row));

const SHARED_FLAGS = findSharedRows(COMMANDS.map(listFlagsBeyondFamily));

export function renderCommands(): string[] {
  const sections = groupByTask(COMMANDS);
  return [
    '# Commands',
    'Results go to standard output; progress and errors go to standard error. Commands accept `-o json` unless noted. `windlass COMMAND --help` shows an example of each.',
    table(
      ['Task', 'Commands'],
      sections.map(({ title, commands }) => [title, renderIndex(commands)]),
    ),
    '## Global flags',
    renderFlags(listFlags(GLOBAL_FLAGS)),
    '## Shared flags',
    'A command takes these if its usage line shows them.',
    renderFlags(SHARED_FLAGS),
    ...FAMILIES.flatMap(({ title, commands, sentences, flags }) => [
      `## ${title}`,
      `This applies to ${commands.map(({ path }) => code(path.join(' '))).join(', ')}.`,
      escapeText(sentences.join(' ')),
      renderFlags(flags),
    ]),
    '## Exit codes',
    table(['Code', 'Meaning'], Object.entries(EXIT_MEANINGS)),
    ...sections.flatMap(({ title, commands }) => [`## ${title}`, ...commands.flatMap(renderCommand)]),
  ];
}

const renderFlags = (rows: readonly Row[]): string =>
  rows.map(([, usage = '', help = '']) => `- ${code(usage)}: ${escapeText(help)}`).join('\n');

/** Subcommands follow each other, so one link leads to all of them. */
const renderIndex = (commands: readonly Command[]): string =>
  commands
    .filter(({ path }, index) => path[0] !== commands[index - 1]?.path[0])
    .map(({ path }) => `[${path[0]}](#${path.join('-')})`)
    .join(', ');

function renderCommand(command: Command): string[] {
  const { path, summary, aliases, outputs } = command;
  const family = findFamily(command);
  const { shared = [], own = [] } = Object.groupBy(listFlagsBeyondFamily(command), (row) =>
    hasRow(SHARED_FLAGS, row) ? 'shared' : 'own',
  );
  const options = shared
    .filter(([name]) => !command.usage.includes(name))
    .map(([, flag = '']) => `[${flag.replace(/^-\w, /, '')}]`);
  const usage = [formatUsage(command), ...options].join(' ');
  const sentences = [
    `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`,
    ...listSentences(command)
      .filter((row) => !hasRow(family?.sentences ?? [], row))
      .flat(),
    aliases && `Alias: ${aliases.map(code).join(', ')}.`,
    outputs && (outputs.length === 0 ? 'Does not accept `-o`.' : `\`-o\` takes ${outputs.map(code).join(' or ')}.`),
    family && `See also ${linkToHeading(family.title)}.`,
  ];
  return [
    `### ${path.join(' ')}`,
    usage === path.join(' ') ? '' : code(`windlass ${usage}`),
    escapeText(sentences.filter(Boolean).join(' ')),
    renderFlags(own),
  ];
}
