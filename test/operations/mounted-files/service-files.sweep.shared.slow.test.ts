// Tracked files under writable mounts belong to the service once it changes them.

import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { getStack } from '../../../src/app/stacks/details.ts';
import type { Side } from '../../../src/core/state/file-record.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { recordManualRollback } from '../../../src/operations/deploy/rollback.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { everyNth, sweep } from '../../sweep.ts';

const MOUNTS = ['./acme.json:/acme.json', './data:/data', './conf:/conf:ro'];
const compose = (mounts = MOUNTS, extra = ''): string =>
  `services:\n  web:\n    image: windlass-test/busybox:1\n    volumes: ${JSON.stringify(mounts)}\n${extra}`;
const { signal } = new AbortController();

let sim: SimEnvironment;
const hostPath = (path: string): string => join(sim.dir, 'stacks/shop/tree/shop', path);
const read = (path: string): string => readFileSync(hostPath(path), 'utf8');
const write = (path: string, text = 'rows'): void => writeFileSync(hostPath(path), text);
const push = (files: Record<string, string | null>): string =>
  sim.source.push(Object.fromEntries(Object.entries(files).map(([path, text]) => [`shop/${path}`, text])));
const resolve = (side: Side, ...paths: string[]) =>
  new App(sim.deps).deployments.resolveFiles({ stack: 'shop', side, paths }, QUIET_CALL).then(({ files }) => files);
const listOwned = async () =>
  (await getStack(new OperationContext(sim.deps), { stack: 'shop' })).serviceFiles?.map(
    ({ path, change }) => `${path} ${change}`,
  );
const readSaved = (): string[] =>
  readdirSync(join(sim.dir, 'stacks/shop/saved'), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => readFileSync(join(entry.parentPath, entry.name), 'utf8'))
    .sort();

async function expectInSync(): Promise<void> {
  expect(await sim.evaluate()).toMatchObject([{ kind: 'evaluated', diff: { changes: [] } }]);
}

async function deploy(files?: Record<string, string | null>): Promise<void> {
  if (files) push(files);
  expect((await sim.apply())?.failures).toEqual(new Map());
  await expectInSync();
}

async function expectConflict(path: string): Promise<void> {
  expect(await sim.evaluate()).toMatchObject([
    { kind: 'refused', fault: { code: 'FILE_IN_THE_WAY', data: { path: `shop/${path}` } } },
  ]);
}

async function rollBack(): Promise<void> {
  await recordManualRollback(sim.ctx, 'shop', await sim.ctx.reader.read(await sim.source.fetch()), undefined);
}

function replaceWithFolder(path: string): void {
  rmSync(hostPath(path));
  mkdirSync(hostPath(path));
  write(`${path}/inner`);
}

beforeEach(async () => {
  sim = new SimEnvironment();
  await deploy({ 'compose.yaml': compose(), 'acme.json': '', 'data/sub/db': 'seed', 'conf/c': '1' });
});
afterEach(() => sim.dispose());

describe('a file that only the service changed', () => {
  it.each<[string, string, (path: string) => void]>(
    sweep(
      [
        ['written in place', 'modified', write],
        ['set to content that git has elsewhere', 'modified', (path) => write(path, '1')],
        [
          'replaced by rename',
          'modified',
          (path) => {
            write('data/tmp');
            renameSync(hostPath('data/tmp'), hostPath(path));
          },
        ],
        ['deleted', 'deleted', (path) => rmSync(hostPath(path))],
        ['deleted with its folder', 'deleted', () => rmSync(hostPath('data/sub'), { recursive: true })],
        ['turned into a folder', 'replaced', replaceWithFolder],
        [
          'hidden by a link',
          'replaced',
          () => {
            renameSync(hostPath('data/sub'), hostPath('data/v2'));
            symlinkSync('v2', hostPath('data/sub'));
          },
        ],
      ],
      everyNth(3),
    ),
  )('is not drift and survives an update when %s', async (_title, change, act) => {
    act('data/sub/db');
    await expectInSync();
    await deploy({ 'conf/c': '2', 'data/other': 'x' });
    expect(await listOwned()).toEqual([`shop/data/sub/db ${change}`]);
  });

  it('survives the repair of a read-only file, whose edit is saved', async () => {
    write('acme.json');
    write('conf/c', 'edit');
    await deploy();
    expect([read('acme.json'), read('conf/c'), readSaved()]).toEqual(['rows', '1', ['edit']]);
  });

  it('is written again when the mount source itself is missing', async () => {
    for (const path of ['acme.json', 'data']) rmSync(hostPath(path), { recursive: true });
    await deploy();
    expect([read('acme.json'), read('data/sub/db')]).toEqual(['', 'seed']);
  });

  it.each([
    [
      'another service',
      { 'compose.yaml': compose(MOUNTS, '  editor: { image: "windlass-test/busybox:1", volumes: ["./conf:/c"] }\n') },
    ],
    [
      'a job',
      {
        'stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nhooks: { pre_uninstall: [{ job: edit }] }\n',
        'edit.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: "true"\nvolumes: ["./conf:/c"]\n',
      },
    ],
  ])('stays when only %s can write to it', async (_title, files) => {
    await deploy(files);
    write('conf/c');
    await deploy({ 'data/other': 'x' });
    expect(await listOwned()).toEqual(['shop/conf/c modified']);
  });

  it('is drift under a read-only mount that hides the writable one', async () => {
    await deploy({ 'compose.yaml': compose([...MOUNTS, './data/sub:/data/sub:ro']) });
    write('data/sub/db');
    await deploy();
    expect(read('data/sub/db')).toBe('seed');
  });

  it('stays when its path contains the value of a secret', async () => {
    await deploy({ 'compose.yaml': compose(MOUNTS, '    environment: { PASSWORD: acme.json }\n') });
    write('acme.json');
    await expectInSync();
  });

  it.each([[['./conf:/conf:ro']], [['./conf:/conf:ro', './data:/data:ro']]])(
    'stays when written at shutdown as the mounts become %j',
    async (mounts) => {
      const { engine: runtime } = sim.deps;
      const up = runtime.up.bind(runtime);
      runtime.up = (input) => {
        write('data/sub/db');
        return up(input);
      };
      await deploy({ 'compose.yaml': compose(mounts) });
      sim.crash();
      await deploy({ 'conf/c': '2' });
      expect(await listOwned()).toEqual(['shop/data/sub/db modified']);
    },
  );

  it('stays when git deletes it', async () => {
    write('acme.json');
    await deploy({ 'acme.json': null, 'data/sub/db': null });
    expect([read('acme.json'), readdirSync(hostPath('data'))]).toEqual(['rows', []]);
  });

  it.each<[string, () => unknown]>([
    ['an uninstall', () => sim.run(uninstall(sim.ctx, sim.deps.store.applied('shop')!, 'test', signal))],
    ['the loss of the database', () => sim.deps.state.clearStack('shop', 'reset')],
    ['an upgrade from state without a list of writable files', () => sim.deps.store.deleteValue('writable/shop/files')],
  ])('survives %s', async (_title, act) => {
    write('acme.json');
    await act();
    sim.crash();
    await deploy({ 'data/sub/db': 'seed 2' });
    expect([read('acme.json'), read('data/sub/db'), await listOwned()]).toEqual([
      'rows',
      'seed 2',
      ['shop/acme.json modified'],
    ]);
  });

  it('survives a failed deploy whose other files are put back', async () => {
    write('acme.json');
    push({ 'compose.yaml': compose([], '  other: { image: built, build: ./conf }\n'), 'data/sub/db': 'seed 2' });
    sim.world.failNext('build');
    expect((await sim.apply())?.failures.size).toBe(1);
    expect([read('acme.json'), read('data/sub/db')]).toEqual(['rows', 'seed']);
  });

  it('does not conflict with a revision that was rolled back', async () => {
    await deploy({ 'acme.json': 'v2' });
    await rollBack();
    await deploy();
    write('acme.json');
    await expectInSync();
  });

  it('is not confused with what an interrupted deploy wrote or removed', async () => {
    const { files } = sim.deps;
    const materialize = files.materialize.bind(files);
    push({ 'acme.json': 'v2', 'data/sub/db': null });
    files.materialize = async (input) => {
      if (input.saveTo === undefined) return materialize(input);
      if (read('acme.json') === '') await materialize(input);
      throw new Error('killed');
    };
    await sim.apply();
    expect(read('acme.json')).toBe('v2');
    sim.crash();
    await deploy({ 'acme.json': '', 'data/sub/db': 'seed' });
    expect([read('acme.json'), read('data/sub/db')]).toEqual(['', 'seed']);
  });

  it('returns to git when it is named', async () => {
    write('acme.json');
    expect(await resolve('git')).toEqual([]);
    await expect(resolve('git', '../other')).rejects.toMatchObject({ code: 'NOT_FOUND' });
    await resolve('git', 'acme.json');
    await deploy();
    expect([read('acme.json'), readSaved(), await listOwned()]).toEqual(['', ['rows'], []]);
  });
});

describe.each(['service', 'git'] as const)('a conflict resolved for %s', (side) => {
  it.each(sweep(['acme.json', 'data/sub/db', 'data/added'], everyNth(3)))(
    'deploys that version of %s, once',
    async (path) => {
      write(path);
      push({ [path]: 'v2', 'conf/c': '2' });
      await expectConflict(path);
      expect(await resolve(side)).toEqual([{ path: `shop/${path}`, kept: side, copy: expect.any(String) }]);
      write(path, 'rows 2');
      sim.crash();
      await deploy();
      expect([read(path), readSaved()]).toEqual(side === 'git' ? ['v2', ['rows', 'rows 2']] : ['rows 2', ['rows']]);
      write(path);
      push({ [path]: 'v3' });
      await expectConflict(path);
    },
  );

  it('keeps a folder that replaced the file', async () => {
    replaceWithFolder('data/sub/db');
    push({ 'data/sub/db': 'v2' });
    await expectConflict('data/sub/db');
    await resolve(side, 'shop/data/sub/db');
    await deploy();
    if (side === 'git') expect([read('data/sub/db'), readSaved()]).toEqual(['v2', ['rows']]);
    else expect(read('data/sub/db/inner')).toBe('rows');
  });

  it('follows a rename in git', async () => {
    write('acme.json');
    push({ 'acme.json': null, 'tls/acme.json': '{}', 'compose.yaml': compose().replace('./acme', './tls/acme') });
    await expectConflict('acme.json');
    await resolve(side);
    await deploy();
    expect([read('tls/acme.json'), readSaved()]).toEqual([side === 'git' ? '{}' : 'rows', ['rows']]);
  });

  it('lets a rollback continue', async () => {
    await deploy({ 'acme.json': 'v2' });
    write('acme.json');
    await rollBack();
    await expectConflict('acme.json');
    await resolve(side);
    await deploy();
    expect(read('acme.json')).toBe(side === 'git' ? '' : 'rows');
  });

  it('lets a reinstall continue', async () => {
    write('acme.json');
    await sim.run(uninstall(sim.ctx, sim.deps.store.applied('shop')!, 'test', signal));
    push({ 'acme.json': 'v2' });
    await expectConflict('acme.json');
    await resolve(side);
    await deploy();
    expect(read('acme.json')).toBe(side === 'git' ? 'v2' : 'rows');
  });
});

describe('owners and modes', () => {
  it.each(['acme.json', 'data/sub/db'])('of %s are not drift and survive new content', async (path) => {
    const uid = process.getuid!() || 1234;
    chownSync(hostPath(path), uid, -1);
    chmodSync(hostPath(path), 0o770);
    await expectInSync();
    await deploy({ [path]: 'v2' });
    expect([read(path), statSync(hostPath(path))]).toMatchObject(['v2', { uid, mode: 0o100770 }]);
  });

  it('let a numeric user write to new mounts, tracked or not', async () => {
    const mounts = ['./new:/new', './cache:/cache', './state.json:/state.json', './static:/static:ro'];
    await deploy({
      'compose.yaml': compose(mounts, '    user: "1234:1234"\n'),
      'new/sub/f': '',
      'state.json': '',
      'static/f': '',
    });
    const isWritable = (path: string): boolean => {
      const { uid, mode } = statSync(hostPath(path));
      return uid === 1234 || (mode & 0o002) !== 0;
    };
    const writable = ['new', 'new/sub', 'new/sub/f', 'cache', 'state.json'];
    expect([...writable, 'static', 'static/f', '.'].filter(isWritable)).toEqual(writable);
    expect(existsSync(join(sim.dir, 'stacks/shop/saved'))).toBe(false);
  });
});

describe('the mount point that Docker made inside a mounted folder', () => {
  const withInner = (mount: string): string => compose([...MOUNTS, mount]);

  it.each([
    ['a file', 'data/extra', 'data/extra'],
    ['a folder', 'data/extra', 'data/extra/inner'],
    ['a file in place of its parent', 'data/extra/deep/file', 'data/extra'],
  ])('makes way for %s from git, unless it has content', async (_title, point, added) => {
    await deploy({ 'acme.json': '{}', extra: 'one', 'compose.yaml': withInner(`./extra:/${point}:ro`) });
    mkdirSync(join(hostPath(point), '..'), { recursive: true });
    write(point, 'rows');
    push({ extra: null, [added]: 'one', 'compose.yaml': compose() });
    await expectConflict(added);
    write(point, '');
    await deploy();
    expect(read(added)).toBe('one');
    expect(await listOwned()).toEqual([]);
  });

  it('is not confused with a file that a service emptied before the database was lost', async () => {
    // In a repository that has an empty file, it would count as left from an older checkout.
    await sim.dispose();
    sim = new SimEnvironment();
    await deploy({ 'compose.yaml': compose(['./data:/data']), 'data/sub/db': 'seed' });
    write('data/sub/db', '');
    sim.deps.state.clearStack('shop', 'reset');
    sim.crash();
    await deploy({ 'conf/c': '2' });
    expect(read('data/sub/db')).toBe('');
  });

  it('is not replaced by the files below it, so that their container stays', async () => {
    await deploy({ 'conf/cache/.gitkeep': '', 'compose.yaml': withInner('/conf/cache') });
    const { id } = sim.world.container('shop-web-1');
    sim.deps.state.clearStack('shop', 'reset');
    sim.crash();
    await deploy();
    expect(sim.world.container('shop-web-1').id).toBe(id);
  });

  it('stays while the source of its mount is missing', async () => {
    write('data/extra', '');
    await deploy({ 'compose.yaml': withInner(`${sim.dir}/missing:/data/extra:ro`) });
    expect(existsSync(hostPath('data/extra'))).toBe(true);
  });

  it('keeps its inode while the mount stays', async () => {
    await deploy({ extra: 'one', 'compose.yaml': withInner('./extra:/data/extra:ro') });
    write('data/extra', '');
    const { ino } = statSync(hostPath('data/extra'));
    await deploy({ 'data/extra': 'default' });
    expect(statSync(hostPath('data/extra')).ino).toBe(ino);
  });

  it('is removed when the mount changes between a file and a folder', async () => {
    await deploy({ extra: 'one', 'compose.yaml': withInner('./extra:/data/extra:ro') });
    write('data/extra', '');
    await deploy({ 'compose.yaml': withInner('./conf:/data/extra:ro') });
    expect(existsSync(hostPath('data/extra'))).toBe(false);
    mkdirSync(hostPath('data/extra'));
    await deploy({ 'conf/c': '2' });
    expect(existsSync(hostPath('data/extra'))).toBe(true);
    await deploy({ 'compose.yaml': withInner('./extra:/data/extra:ro') });
    expect(existsSync(hostPath('data/extra'))).toBe(false);
  });
});
