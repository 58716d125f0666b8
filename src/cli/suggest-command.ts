// Guesses the command that someone meant, from a typo or from the habits of Docker's command line.
import { findClosestMatch } from '../core/spec/suggest.ts';
import { listCommandNames } from './command.ts';
import { COMMANDS } from './registry.ts';

const DOCKER_VERBS = new Map([
  ['ps', 'get'],
  ['ls', 'get'],
  ['list', 'get'],
  ['up', 'apply'],
  ['deploy', 'apply'],
  ['down', 'stack stop'],
]);

const findCommand = (...names: readonly string[]): string | undefined =>
  names.find((name) => COMMANDS.some(({ path }) => path.join(' ') === name));

export const suggestCommand = (word: string): string | undefined =>
  DOCKER_VERBS.get(word) ??
  COMMANDS.find(({ path }) => path[1] === word)?.path.join(' ') ??
  findClosestMatch(word, COMMANDS.flatMap(listCommandNames)) ??
  undefined;

/**
 * Suggests a subcommand for `windlass GROUP WORD`. It looks in that group, in the group's singular or plural form
 * (`backup` and `backups`), and under `request`, so that `backup restore` leads to `request restore`.
 */
export function suggestSubcommand(group: string, word: string): string | undefined {
  const verb = word === 'ls' ? 'list' : word;
  const twin = group.endsWith('s') ? group.slice(0, -1) : `${group}s`;
  const subcommands = COMMANDS.flatMap(({ path }) => (path[0] === group ? path.slice(1) : []));
  if (subcommands.length === 0 && !COMMANDS.some(({ path }) => path[0] === twin)) return undefined;
  return (
    findCommand(
      `${group} ${verb}`,
      `${twin} ${verb}`,
      `request ${verb}`,
      `${group} ${findClosestMatch(verb, subcommands)}`,
      ...(subcommands.length > 0 ? [twin] : []),
    ) ?? (group === 'stack' ? DOCKER_VERBS.get(word) : undefined)
  );
}
