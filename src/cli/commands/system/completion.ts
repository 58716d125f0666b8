// `windlass completion`: generates shell completion scripts from the command declarations.

import { formatStackAddress } from '../../../core/state/stack-address.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { Command } from '../../command.ts';
import { GLOBAL_FLAGS } from '../../help.ts';
import { takesStack } from '../../stack-arguments.ts';

const SHELLS = ['bash', 'zsh', 'fish'];

export const command: Command = {
  path: ['completion'],
  summary: 'print a shell completion script',
  details: 'The scripts complete stack names with `windlass completion stacks`, which reads only the state directory.',
  usage: SHELLS.join('|'),
  example: 'windlass completion bash > /etc/bash_completion.d/windlass',
  arity: [1, 1],
  outputs: [],
  async run({ io, args, commands: declared, hasState, openApp }) {
    if (args[0] === 'stacks') {
      const ids = (await hasState?.()) ? await (await openApp('state')).stacks.listIds() : [];
      for (const address of listAddresses(ids)) io.print(address);
      return 0;
    }
    const commands = declared.flatMap(expandAliases);
    if (args[0] === 'bash') io.print(generateBash(commands));
    else if (args[0] === 'zsh') io.print(`autoload -U +X bashcompinit && bashcompinit\n${generateBash(commands)}`);
    else if (args[0] === 'fish') io.print(generateFish(commands));
    else throw new UsageError(`no completion for ${args[0]}; supported shells: ${SHELLS.join(', ')}`);
    return 0;
  },
};

/**
 * Lists the stack names to complete. A stack on `local` gets `@local` only if another node has a stack of that name.
 */
const listAddresses = (ids: readonly string[]): string[] =>
  ids.map((id) => (ids.some((other) => other !== id && getProjectName(other) === id) ? formatStackAddress(id) : id));

const LIST_STACKS = 'windlass completion stacks 2>/dev/null';

const expandAliases = (command: Command): Command[] => [
  command,
  ...(command.aliases ?? []).map((alias) => ({ ...command, path: [alias] })),
];

const listFlagNames = (command: Command): string[] =>
  Object.keys({ ...command.flags, ...GLOBAL_FLAGS })
    .filter((name) => name !== 'output' || command.outputs?.length !== 0)
    .map((name) => `--${name}`);

const listTopLevelNames = (commands: readonly Command[]): string[] => [
  ...new Set(commands.map((command) => command.path[0] ?? '')),
];

/** Completes commands, flags and stacks, and falls back to file names. */
function generateBash(commands: readonly Command[]): string {
  const groups = listTopLevelNames(commands).filter((name) =>
    commands.some((command) => command.path[0] === name && command.path[1]),
  );
  const rows = [
    ...commands.map((command) => [command.path.join(' '), listFlagNames(command).join(' ')]),
    ...groups.map((name) => [
      name,
      commands
        .filter((command) => command.path[0] === name)
        .map((command) => command.path[1])
        .join(' '),
    ]),
  ];
  return [
    '_windlass() {',
    // biome-ignore lint/suspicious/noTemplateCurlyInString: these are shell variables
    '  local cur="${COMP_WORDS[COMP_CWORD]}" one="${COMP_WORDS[1]}" two="${COMP_WORDS[2]}" words=""',
    '  COMPREPLY=()',
    `  if [ "$COMP_CWORD" -eq 1 ]; then words="${listTopLevelNames(commands).join(' ')} --help --version"`,
    '  else',
    `    case "$one" in ${groups.join('|')}) [ "$COMP_CWORD" -gt 2 ] && one="$one $two" ;; esac`,
    '    case "$cur" in -*) ;; *) case "$one" in',
    `      ${commands
      .filter(takesStack)
      .map(({ path }) => `'${path.join(' ')}'`)
      .join('|')})`,
    // Bash splits words at `@`, and replaces only the part that it passes as $2.
    `        local line="\${COMP_LINE:0:COMP_POINT}"; local word="\${line##* }"; local done="\${word%"$2"}"`,
    `        COMPREPLY=($(compgen -W "$(${LIST_STACKS})" -- "\${word:-$cur}"))`,
    `        COMPREPLY=("\${COMPREPLY[@]#"$done"}"); return ;;`,
    `      ${groups.join('|')}) ;;`,
    '      *) return ;;',
    '    esac ;; esac',
    '    case "$one" in',
    ...rows.map(([name, completions]) => `      '${name}') words="${completions}" ;;`),
    '    esac',
    '  fi',
    '  COMPREPLY=($(compgen -W "$words" -- "$cur"))',
    '}',
    'complete -o default -F _windlass windlass',
  ].join('\n');
}

function generateFish(commands: readonly Command[]): string {
  const quote = (text: string): string => `'${text.replaceAll('\\', '\\\\').replaceAll("'", "\\'")}'`;
  const lines = ['complete -c windlass -f'];
  for (const name of listTopLevelNames(commands)) {
    const subcommands = commands.filter((command) => command.path[0] === name);
    const [first] = subcommands;
    const description =
      subcommands.length === 1 ? (first?.summary ?? '') : subcommands.map((command) => command.path[1]).join(', ');
    lines.push(`complete -c windlass -n __fish_use_subcommand -a ${name} -d ${quote(description)}`);
  }
  for (const command of commands) {
    const [first = '', second] = command.path;
    const condition =
      second === undefined
        ? `__fish_seen_subcommand_from ${first}`
        : `__fish_seen_subcommand_from ${first}; and __fish_seen_subcommand_from ${second}`;
    if (second !== undefined)
      lines.push(
        `complete -c windlass -n ${quote(`__fish_seen_subcommand_from ${first}`)} -a ${second} -d ${quote(command.summary)}`,
      );
    if (takesStack(command)) lines.push(`complete -c windlass -n ${quote(condition)} -a ${quote(`(${LIST_STACKS})`)}`);
    for (const [name, flag] of Object.entries(command.flags ?? {}))
      lines.push(
        `complete -c windlass -n ${quote(condition)} -l ${name}${flag.short ? ` -s ${flag.short}` : ''}${flag.type === 'string' ? ' -r' : ''} -d ${quote(flag.help)}`,
      );
  }
  for (const [name, flag] of Object.entries(GLOBAL_FLAGS))
    lines.push(
      `complete -c windlass -l ${name}${flag.short ? ` -s ${flag.short}` : ''}${flag.type === 'string' ? ' -rF' : ''} -d ${quote(flag.help)}`,
    );
  return lines.join('\n');
}
