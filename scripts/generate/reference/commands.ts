// Renders the command reference from the declarations that the parser uses.
import type { Command, Flag } from '../../../src/cli/command.ts';
import { EXIT } from '../../../src/cli/exit-codes.ts';
import { formatFlag, formatUsage, GLOBAL_FLAGS } from '../../../src/cli/help.ts';
import { HELP_SECTIONS, isInSection } from '../../../src/cli/help-sections.ts';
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
  [EXIT.inconclusive]: 'a rehearsal could not run, or had no data to run on',
};

const OTHER_TITLE = 'More commands';

const isSigning = ({ path }: Command): boolean =>
  ['request sign', 'approve', 'reject', 'withdraw'].includes(path.join(' '));

const listFlags = (flags: Readonly<Record<string, Flag>> = {}): Row[] =>
  Object.entries(flags).map(([name, flag]) => [`--${name}`, formatFlag(name, flag), flag.help]);

const FLAG_GROUPS = [
  {
    title: 'Request flags',
    commands: COMMANDS.filter((command) => command.path[0] === 'request' && !isSigning(command)),
  },
  { title: 'Signing flags', commands: COMMANDS.filter(isSigning) },
].map((group) => ({ ...group, rows: findSharedRows(group.commands.map(({ flags }) => listFlags(flags))) }));

const findSectionTitle = ({ path }: Command): string =>
  HELP_SECTIONS.find((section) => isInSection(section, path[0] ?? ''))?.title ?? OTHER_TITLE;

export function renderCommands(): string[] {
  const sections = [...HELP_SECTIONS.map(({ title }) => title), OTHER_TITLE].map((title) => ({
    title,
    commands: COMMANDS.filter((command) => findSectionTitle(command) === title),
  }));
  return [
    '# Commands',
    'Results go to standard output; progress and errors go to standard error. Commands accept `-o json` unless noted. `windlass COMMAND --help` shows an example of each.',
    table(
      ['Task', 'Commands'],
      sections.map(({ title, commands }) => [
        title,
        commands.map(({ path }) => linkToHeading(path.join(' '))).join(', '),
      ]),
    ),
    '## Global flags',
    renderFlags(listFlags(GLOBAL_FLAGS)),
    '## Shared flags',
    'Each command below lists the ones that it takes.',
    ...FLAG_GROUPS.flatMap(({ title, rows }) => [`### ${title}`, renderFlags(rows)]),
    '## Exit codes',
    table(['Code', 'Meaning'], Object.entries(EXIT_MEANINGS)),
    ...sections.flatMap(({ title, commands }) => [`## ${title}`, ...commands.flatMap(renderCommand)]),
  ];
}

const renderFlags = (rows: readonly Row[]): string =>
  rows.map(([, usage = '', help = '']) => `- ${code(usage)}: ${escapeText(help)}`).join('\n');

function renderCommand(command: Command): string[] {
  const { path, summary, details, aliases, outputs, flags } = command;
  const group = FLAG_GROUPS.find(({ commands }) => commands.includes(command));
  const { shared, own = [] } = Object.groupBy(listFlags(flags), (row) =>
    hasRow(group?.rows ?? [], row) ? 'shared' : 'own',
  );
  const sentences = [
    `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`,
    details,
    aliases && `Alias: ${aliases.map(code).join(', ')}.`,
    outputs && (outputs.length === 0 ? 'Does not accept `-o`.' : `\`-o\` takes ${outputs.map(code).join(' or ')}.`),
  ];
  return [
    `### ${path.join(' ')}`,
    code(`windlass ${formatUsage(command)}`),
    escapeText(sentences.filter(Boolean).join(' ')),
    renderFlags(own),
    group && shared ? `${linkToHeading(group.title)}: ${shared.map(([name]) => code(name)).join(', ')}.` : '',
  ];
}
