// Formats the report of `windlass init` and the commands that follow it.

import { escapeInvisible } from '../../core/escape-text.ts';
import type { InitReport } from '../../core/init/plan-init.ts';
import type { SkippedFile } from '../../core/init/project.ts';
import { plural } from '../../core/plural.ts';
import { formatPlace } from './diagnostic.ts';

function explainSkip({ reason, related }: SkippedFile): string {
  const explanations: Record<SkippedFile['reason'], string> = {
    included: `included by ${related}`,
    extended: `extended by ${related}`,
    override: `overrides ${related}; if you deploy with it, list it under \`files\` in a stack.yaml`,
    fragment: 'not a complete project; if you deploy with it, list it under `files` in a stack.yaml',
    shadowed: `${related} is used instead`,
    example: 'looks like an example or a test; to deploy it, add its folder to `discover`',
    development: 'looks like a development variant',
    destroyed: `marked \`destroy\` in ${related}`,
    untracked: 'not tracked by git; commit it if you deploy with it',
    submodule: 'a submodule, which Windlass does not read',
    unreadable: 'cannot be read as YAML of at most 1 MiB',
  };
  return explanations[reason];
}

function formatSection(title: string, rows: readonly (readonly [string, string])[], help?: string): string[] {
  if (rows.length === 0) return [];
  const width = Math.min(40, Math.max(...rows.map(([key]) => key.length)));
  const lines = rows.map(([key, text]) => escapeInvisible(`  ${key.padEnd(width)}  ${text}`));
  return [[`${title}:`, ...lines, ...(help ? [`  help: ${help}`] : [])].join('\n')];
}

function formatNodes(nodes: InitReport['nodes']): string[] {
  if (nodes.length === 0) return [];
  const entries = nodes.flatMap(({ name, context }) => [
    `    ${/^[a-z]/.test(name) ? name : `"${name}"`}:`,
    context === null ? `      host: ssh://USER@${name}` : `      context: ${escapeInvisible(JSON.stringify(context))}`,
  ]);
  return [
    [
      `Add ${plural(nodes.length, 'node')} to windlass.yaml, with the address of each:`,
      '  nodes:',
      ...entries,
      '  help: if a folder stands for this host, list it under `nodes.local.folders` in fleet.yaml instead',
      '  help: if all projects run on this host, remove the new files and run `windlass init --single-node`',
    ].join('\n'),
  ];
}

export function formatInitReport({ stacks, nodes, skipped, duplicates, missing, unsupported }: InitReport): string {
  const listMissing = (inOverlay: boolean): [string, string][] =>
    stacks.flatMap(({ name }): [string, string][] => {
      const values = missing.filter(
        (value) => value.stack === name && value.kind !== 'key' && value.inOverlay === inOverlay,
      );
      return values.length > 0 ? [[name, values.map((value) => value.name).join(', ')]] : [];
    });
  return [
    ...(stacks.length === 0 ? ['Found no Compose project to deploy.'] : []),
    ...formatSection(
      `Found ${plural(stacks.length, 'stack')}`,
      stacks.map(({ name, files, document }) => [name, files.join(', ') || (document ?? '')]),
    ),
    ...formatSection(
      'Swarm stacks',
      stacks.flatMap(({ name, swarm }) => (swarm ? [[name, swarm] as const] : [])),
      'check each `name` against `docker stack ls`, or a second copy starts; remove `runtime` from one that runs with `docker compose`',
    ),
    ...formatNodes(nodes),
    ...formatSection(
      'Left out',
      skipped.map((entry) => [entry.file, explainSkip(entry)]),
    ),
    ...formatSection(
      'Duplicate names',
      duplicates.flatMap(({ name, projects }) =>
        projects.map(({ file, stack }) => [name, `${file} is the stack ${stack}`] as const),
      ),
      'a project that runs on this host keeps its volumes only if its `name` is the one that `docker compose ls` shows',
    ),
    ...formatSection(
      'Suspended until you review them',
      stacks.flatMap(({ name, document, suspended }) => (suspended ? [[document ?? name, suspended] as const] : [])),
      'to deploy one, check `name` in its file and remove `suspend`',
    ),
    ...formatSection('Not in git, supplied by this checkout with --overlay', listMissing(true)),
    ...formatSection(
      'Missing values',
      listMissing(false),
      'create the files in this checkout; set variables in a .env beside the Compose file, or under `vars` in fleet.yaml',
    ),
    ...formatSection(
      'Encrypted with SOPS',
      missing.filter(({ kind }) => kind === 'key').map(({ stack, name }) => [stack, name]),
      'set SOPS_AGE_KEY_FILE to your age key before you apply',
    ),
    ...['doco-cd', 'SwarmCD'].flatMap((name) =>
      formatSection(
        `Not imported from ${name}`,
        unsupported
          .filter(({ tool = 'doco-cd' }) => tool === name)
          .map(({ place, field, help }) => [formatPlace(place), field ? `${field}: ${help}` : help]),
      ),
    ),
  ].join('\n\n');
}

function quotePath(path: string): string {
  const safe = /^[-:]/.test(path) ? `./${path}` : path;
  return /^[\w./-]+$/.test(safe) ? safe : `'${escapeInvisible(safe).replaceAll("'", "'\\''")}'`;
}

/** Names each file, because `git add .` could commit secrets and data. `-f` is for a .gitignore that lists what to keep. */
export function formatNextCommands(folder: string, uncommitted: readonly string[], hasNodes: boolean): string {
  const commit = `git add -f ${uncommitted.map(quotePath).join(' ')} && git commit -m "Add Windlass"`;
  return [
    'Next:',
    ...(folder === '.' ? [] : [`cd ${quotePath(folder)}`]),
    ...(uncommitted.length > 0 ? [commit] : []),
    ...(hasNodes ? ['windlass nodes   # after you have added them to windlass.yaml'] : []),
    'windlass apply --source . --overlay .',
  ].join('\n  ');
}
