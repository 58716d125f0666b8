// A load that uses the cache of earlier commits must equal a fresh load.
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { listAffectedStacks } from '../../../src/core/plan/affected-stacks.ts';
import { SimulatedClock } from '../../sim/simulated-clock.ts';
import { type Files, loadFiles, readFolderFiles } from './load-files.ts';

const bundled = readFolderFiles(join(import.meta.dirname, '../../../apps'));
const stack = (text: string): string => `apiVersion: windlass/v1\nkind: Stack\n${text}\n`;
const fleet = (text: string): string => `apiVersion: windlass/v1\nkind: Fleet\n${text}\n`;
const compose = (extra = ''): string => `services:\n  web:\n    image: web\n${extra}\n`;
const app = (version: number, text = ''): string =>
  `apiVersion: windlass/v1\nkind: App\nname: own\nversion: "${version}"\ndescription: An app\n${text}\n`;
const job = (service: string): string =>
  `apiVersion: windlass/v1\nkind: Job\nservice: ${service}\ncommand: [migrate]\n`;

const STACK_FILES = (name: string): Record<string, readonly string[]> => ({
  [`stacks/${name}/compose.yaml`]: [
    compose(),
    compose('    volumes: [../../shared/site.conf:/site.conf]'),
    compose('include: [../../shared/part.yaml]'),
    compose('name: a'),
    'services: [',
  ],
  [`stacks/${name}/stack.yaml`]: [
    stack('dependsOn: [a]'),
    stack('dependsOn: [b, db]'),
    stack('nodes: [attic, local]'),
    stack('nodes: [local, attic]'),
    stack('node: cellar'),
    stack('files: [../../shared/part.yaml]'),
    stack('vars: {A: 1, B: 2}'),
    stack('vars: {B: 2, A: 1}'),
    stack('hooks: {pre_upgrade: [{job: migrate}]}'),
  ],
  [`stacks/${name}/.env`]: ['COMPOSE_PROFILES=x\n', 'COMPOSE_PROJECT_NAME=other\n'],
  [`stacks/${name}/migrate.job.yaml`]: [job('web'), job('unknown')],
});

/** The versions of each file. */
const VERSIONS: Readonly<Record<string, readonly string[]>> = {
  ...STACK_FILES('a'),
  ...STACK_FILES('b'),
  'fleet.yaml': [
    fleet('vars: {A: 3}'),
    fleet('groups: {front: [a, db]}'),
    fleet('defaults: {drift: warn}'),
    fleet('defaults: {node: attic}'),
    fleet('nodes: {attic: {vars: {B: 4}}}'),
    fleet('unknown: 1'),
  ],
  'shared/site.conf': ['one', 'two'],
  'shared/part.yaml': [compose(), 'services:\n  part:\n    image: part\n'],
  'shared/backup.yaml': ['{}'],
  'stacks/db.yaml': [stack('app: postgres'), stack('app: own'), stack('app: own\nvars: {A: x}'), stack('app: owl')],
  'apps/own/app.yaml': [app(1), app(2), app(1, 'vars: {A: {default: y}}')],
  'apps/own/compose.yaml': [compose(), compose('    init: true')],
  'apps/postgres/app.yaml': [app(1)],
};

describe('a load with the cache of earlier commits', () => {
  it.each([1, 2])('equals a fresh load after each random commit of seed %i', (seed) => {
    const clock = new SimulatedClock({ seed });
    const pick = <T>(items: readonly T[]): T => items[Math.floor(clock.random() * items.length)]!;
    const files: Record<string, string> = {};
    const cache = new Map();
    const loaded = new Set<string>();
    for (let commit = 0; commit < 250; commit++) {
      const [path, versions] = pick(Object.entries(VERSIONS));
      if (clock.random() < 0.25) delete files[path];
      else files[path] = pick(versions);
      const input = { bundled, nodes: pick([['attic'], ['attic'], ['attic'], ['attic', 'cellar']]) };
      const cached = loadFiles(files, { ...input, cache }).fleet;
      const fresh = loadFiles(files, input).fleet;
      expect(cached, `commit ${commit} of ${path}`).toEqual(fresh);
      expect(JSON.stringify([...cached.stacks])).toBe(JSON.stringify([...fresh.stacks]));
      for (const { layout } of cached.stacks.values()) loaded.add(layout.kind);
    }
    expect([...loaded].sort()).toEqual(['app', 'compose']);
  });
});

describe('the stacks that a commit affects', () => {
  const BASE: Files = {
    'fleet.yaml': fleet('groups: {front: [plain]}'),
    'shared/site.conf': 'one',
    'shared/part.yaml': 'services:\n  part:\n    image: part\n',
    'stacks/plain/compose.yaml': compose(),
    'stacks/mounts/compose.yaml': compose('    volumes: [../../shared/site.conf:/site.conf]'),
    'stacks/includes/compose.yaml': compose('include: [../../shared/part.yaml]'),
    'stacks/waits/compose.yaml': compose(),
    'stacks/waits/stack.yaml': stack('dependsOn: [plain]'),
    'stacks/db.yaml': stack('app: postgres'),
    'stacks/user.yaml': stack('app: own\nintegrate: {db: db}'),
    'apps/own/app.yaml': app(1, 'plugs: {db: {interface: postgres}}'),
    'apps/own/compose.yaml': compose(),
  };
  const ALL = ['db', 'includes', 'mounts', 'plain', 'user', 'waits'];

  it.each<[string, Files, string[]]>([
    ['a file of no stack', { 'README.md': '' }, []],
    ['one stack', { 'stacks/plain/compose.yaml': compose('    init: true') }, ['plain']],
    ['a new stack', { 'stacks/new/compose.yaml': compose() }, ['new']],
    ['a stack with a dependency', { 'stacks/waits/compose.yaml': compose('    init: true') }, ['plain', 'waits']],
    ['a mounted file', { 'shared/site.conf': 'two' }, ['mounts']],
    ['an included file', { 'shared/part.yaml': 'services:\n  part:\n    image: new\n' }, ['includes']],
    ['an app', { 'apps/own/compose.yaml': compose('    init: true') }, ['db', 'user']],
    ['a provider', { 'stacks/db.yaml': stack('app: postgres\nreplicas: {postgres: 0}') }, ['db', 'user']],
    ['a group', { 'fleet.yaml': fleet('groups: {front: [plain, mounts]}') }, ['mounts']],
    ['a default', { 'fleet.yaml': fleet('defaults: {drift: warn}') }, ALL],
  ])('after a change of %s', (_subject, change, expected) => {
    const options = { bundled, cache: new Map() };
    const before = loadFiles(BASE, options).fleet;
    expect([...before.stacks.keys()]).toEqual(ALL);
    // A rollback reads an older commit in between.
    loadFiles({ ...BASE, 'shared/site.conf': 'old' }, options);
    const after = loadFiles({ ...BASE, ...change }, options).fleet;
    expect(listAffectedStacks(before, after, 'local')).toEqual(expected);
  });
});
