// Formats the report of `windlass init` and the commands that follow it.

import { escapeInvisible } from '../../core/escape-text.ts';
import type { InitReport } from '../../core/init/plan-init.ts';
import type { SkippedFile } from '../../core/init/project.ts';
import { plural } from '../../core/plural.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { formatStackId } from '../../core/state/stack-id.ts';
import { formatPlace } from './diagnostic.ts';
import { NEXT_STEPS } from './next-steps.ts';

function explainSkip({ reason, related }: SkippedFile): string {
  const explanations: Record<SkippedFile['reason'], string> = {
    included: `included by ${related}`,
    extended: `extended by ${related}`,
    override: `overrides ${related}; if you deploy with it, list it under \`files\` in a stack.yaml`,
    fragment: 'not a complete project; if you deploy with it, list it under `files` in a stack.yaml',
    'add-on': `an add-on to ${related}; if you deploy with it, list it under \`files\` in a stack.yaml`,
    retired: related
      ? `commented out in ${related}`
      : 'looks retired; to deploy it, declare it with a stack.yaml and `discover`',
    shadowed: `${related} is used instead`,
    example: 'looks like an example or a test; to deploy it, add its folder to `discover`',
    development: 'looks like a development variant',
    destroyed: `marked \`destroy\` in ${related}`,
    untracked: 'not tracked by git; commit it if you deploy with it',
    submodule: 'a submodule that is not checked out, or a file in one that no stack needs',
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

const formatNodeKey = (name: string): string => (/^[a-z]/.test(name) ? name : `"${name}"`);

function formatNodes(nodes: InitReport['nodes']): string[] {
  if (nodes.length === 0) return [];
  const entries = nodes.flatMap(({ name, context }) => [
    `    ${formatNodeKey(name)}:`,
    context === null ? `      host: ssh://USER@${name}` : `      context: ${escapeInvisible(JSON.stringify(context))}`,
  ]);
  return [
    [
      `Add ${plural(nodes.length, 'node')} to windlass.yaml, with the address of each:`,
      '  nodes:',
      ...entries,
      '  help: if a folder stands for this host, list it under `nodes.local.folders` in fleet.yaml instead',
      '  help: once they are there, remove the new files and run init again, so that it asks their engines',
      '  help: if all projects run on this host, remove the new files and run `windlass init --single-node`',
    ].join('\n'),
  ];
}

/** Formats the projects that are on an engine but not in git, and those that are in git but not running. */
function formatEngines({ stacks, engines, notInGit, notRunning, checkouts }: InitReport): string[] {
  const isAdoption = stacks.some(({ onEngine }) => onEngine);
  const absent = isAdoption ? `Not running: ${notRunning.join(', ')}` : 'None of these stacks runs yet.';
  const overlays = checkouts.filter(({ node }, index) => node !== LOCAL_NODE && checkouts[index - 1]?.node !== node);
  return [
    ...formatSection(
      'Engines that did not answer',
      engines.flatMap(({ node, problem }) => (problem === null ? [] : [[node, problem] as const])),
      'their stacks were declared from the files alone; to correct that, remove the new files and run init again',
    ),
    ...(notRunning.length > 0 ? [escapeInvisible(absent)] : []),
    ...formatSection(
      'On an engine, but not in git',
      notInGit.map(({ name, node, runtime, isRunning, folder }) => [
        formatStackId(name, node),
        `${isRunning ? 'running' : 'stopped'}, ${runtime === 'swarm' ? 'a Swarm stack' : `started in ${folder}`}`,
      ]),
      'Windlass leaves these alone; to adopt one, commit its Compose file and declare it under that name',
    ),
    ...formatSection(
      'Started from another checkout',
      checkouts.map(({ node, folder, stacks: names }) => [`${node}:${folder}`, names.join(', ')]),
      'a node uses the untracked files and data of one checkout, its overlay; on this host, pass it with --overlay',
    ),
    ...(overlays.length > 0 ? [formatOverlays(overlays)] : []),
  ];
}

function formatOverlays(checkouts: InitReport['checkouts']): string {
  const entries = checkouts.flatMap(({ node, folder }) => [
    `    ${formatNodeKey(node)}:`,
    `      overlay: ${escapeInvisible(/^[\w./-]+$/.test(folder) ? folder : JSON.stringify(folder))}`,
  ]);
  return [
    'Set these overlays in windlass.yaml, so that the files on those nodes are used in place:',
    '  nodes:',
    ...entries,
  ].join('\n');
}

function formatManagers(managers: InitReport['managers']): string[] {
  return formatSection(
    'Warning: these would fight with Windlass',
    managers.map(({ tool, kind, stack, name }) => [
      stack ?? name,
      `${stack === null ? tool : `${tool} (service ${name})`} ${kind === 'updater' ? 'replaces containers, which Windlass reverts; use `imageUpdates` instead' : 'deploys projects too'}`,
    ]),
    'stop each before you apply, and remove it from git, keep its stack suspended or give it 0 `replicas`',
  );
}

/** A field that many stacks share is listed once. */
function listUnsupported(fields: InitReport['unsupported']): (readonly [string, string])[] {
  const groups = Map.groupBy(fields, ({ field, help }) => (field ? `${field}: ${help}` : help));
  return [...groups].flatMap(([text, [first, ...others]]) =>
    first
      ? [[formatPlace(first.place), others.length > 0 ? `${text} (and ${others.length} more)` : text] as const]
      : [],
  );
}

export function formatInitReport(report: InitReport): string {
  const { stacks, nodes, skipped, duplicates, missing, unsupported } = report;
  const listMissing = (inOverlay: boolean): [string, string][] =>
    stacks.flatMap(({ name, suspended }): [string, string][] => {
      if (suspended && report.notRunning.includes(name)) return [];
      const values = missing.filter(
        (value) => value.stack === name && value.kind !== 'key' && value.inOverlay === inOverlay,
      );
      return values.length > 0 ? [[name, values.map((value) => value.name).join(', ')]] : [];
    });
  return [
    ...(stacks.length === 0 ? ['Found no Compose project to deploy.'] : []),
    ...formatSection(
      `Found ${plural(stacks.length, 'stack')}`,
      stacks.map(({ name, files, document, swarm }) => [
        name,
        `${files.join(', ') || (document ?? '')}${swarm ? ' (Swarm)' : ''}`,
      ]),
    ),
    ...formatSection(
      'Swarm stacks',
      stacks.flatMap(({ name, swarm, onEngine }) => (swarm && !onEngine ? [[name, swarm] as const] : [])),
      'check each `name` against `docker stack ls`, or a second copy starts; remove `runtime` from one that runs with `docker compose`',
    ),
    ...formatEngines(report),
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
      'to deploy one, check `name` in its file and `windlass plan STACK`, then remove `suspend`',
    ),
    ...formatSection('Not in git, supplied by this checkout with --overlay', listMissing(true)),
    ...formatSection(
      'Missing values',
      listMissing(false),
      'create the files in this checkout; set variables in a .env beside the Compose file, or under `vars` in fleet.yaml; for a stack that runs, `windlass stack save-values STACK` copies them from its containers',
    ),
    ...formatSection(
      'Encrypted with SOPS',
      missing.filter(({ kind }) => kind === 'key').map(({ stack, name }) => [stack, name]),
      'set SOPS_AGE_KEY_FILE to your age key before you apply',
    ),
    ...['doco-cd', 'Komodo', 'SwarmCD'].flatMap((name) =>
      formatSection(
        `Not imported from ${name}`,
        listUnsupported(unsupported.filter(({ tool = 'doco-cd' }) => tool === name)),
      ),
    ),
    ...formatSection(
      'Check before you apply',
      report.notes.map(({ stack, text }) => [stack, text]),
    ),
    ...formatManagers(report.managers),
  ].join('\n\n');
}

export function quotePath(path: string): string {
  const safe = /^[-:]/.test(path) ? `./${path}` : path;
  return /^[\w./-]+$/.test(safe) ? safe : `'${escapeInvisible(safe).replaceAll("'", "'\\''")}'`;
}

/**
 * Formats the commands to run after `init`. `git add` names each file, because `git add .` could commit secrets and
 * data. It has `-f` in case .gitignore ignores everything that it does not list.
 */
export function formatNextCommands(folder: string, uncommitted: readonly string[], report: InitReport): string {
  const needsConfig = report.nodes.length > 0 || report.checkouts.some(({ node }) => node !== LOCAL_NODE);
  const commit = `git add -f ${uncommitted.map(quotePath).join(' ')} && git commit -m "Add Windlass"`;
  return [
    'Next:',
    ...(folder === '.' ? [] : [`cd ${quotePath(folder)}`]),
    ...(uncommitted.length > 0 ? [commit] : []),
    ...(needsConfig ? ['windlass nodes   # after you have edited windlass.yaml'] : []),
    NEXT_STEPS.takeOver,
    NEXT_STEPS.protect,
  ].join('\n  ');
}
