// What happens to mounted files when a deploy fails, and to the files that the service wrote itself.
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import type { DeployOutcome } from '../../../src/operations/deploy/deploy-options.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const compose = (more = '') => `services:
  web:
    image: windlass-test/busybox:1
    volumes: ["./conf:/conf:ro", "./data:/data"]
${more}`;
const BUILT = '  other: { image: built, build: ./conf }\n';
const HOOK = 'apiVersion: windlass/v1\nkind: Stack\nhooks: { pre_update: [{ http: { url: "http://10.0.0.9/" } }] }\n';

describe('the mounted files of a stack', () => {
  let sim: SimEnvironment;
  const hostPath = (path: string): string => join(sim.dir, 'stacks/shop/tree/stacks/shop', path);
  const conf = (): string => readFileSync(hostPath('conf/c'), 'utf8');
  const push = (files: Record<string, string>): string =>
    sim.source.push(Object.fromEntries(Object.entries(files).map(([path, text]) => [`stacks/shop/${path}`, text])));
  const codes = (outcome: DeployOutcome | null) => [...outcome!.failures.values()].map(({ code }) => code);

  function failBuild(breakMore: () => void): void {
    const { engine } = sim.deps;
    const { build } = engine;
    sim.world.failNext('build');
    engine.build = (input) => {
      engine.build = build;
      breakMore();
      return build(input);
    };
  }

  beforeEach(async () => {
    sim = new SimEnvironment();
    push({ 'compose.yaml': compose(), 'conf/c': '1' });
    expect(codes(await sim.apply())).toEqual([]);
    expect(conf()).toBe('1');
  });
  afterEach(() => sim.dispose());

  it('get an overwrite warning if they were edited, even when the service changes anyway', async () => {
    writeFileSync(hostPath('conf/c'), 'edited');
    push({ 'compose.yaml': compose('    environment: { A: b }\n') });
    expect(await sim.evaluate()).toMatchObject([{ diff: { warnings: [expect.stringContaining('/conf of web')] } }]);
  });

  it('get a warning if they are outside the stack folder, as does an unused backup.yaml', async () => {
    push({ 'compose.yaml': compose().replace('./data', '../media'), 'stack.yaml': HOOK, 'backup.yaml': '' });
    sim.source.push({ 'stacks/media/logo': '' });
    expect(await sim.evaluate()).toMatchObject([
      {
        stack: { warnings: [{ code: 'BACKUP_FILE_UNUSED' }] },
        resolved: { diagnostics: [{ code: 'MOUNT_NOT_SHARED' }] },
      },
    ]);
  });

  it('stay unchanged during and after a failed pull', async () => {
    push({ 'compose.yaml': compose('  other: { image: "windlass-test/nothing:1" }\n'), 'conf/c': '2' });
    let seen = '';
    const progress = {
      onStepStart: (_phase: string, _target: string, step: string) => {
        seen += `${step} ${conf()};`;
      },
    };
    expect(codes(await sim.apply({ progress }))).toEqual(['IMAGE_MISSING']);
    expect([conf(), seen]).toEqual(['1', expect.stringContaining('pull-images 1;')]);
  });

  it.each([
    ['a build', { 'compose.yaml': compose(BUILT) }, () => sim.world.failNext('build')],
    ['a hook before the change', { 'stack.yaml': HOOK }, () => {}],
  ] as const)('are reverted after %s fails, and written by the next attempt', async (_what, files, injectFailure) => {
    injectFailure();
    push({ ...files, 'conf/c': '2', 'conf/new': 'x' });
    expect(codes(await sim.apply())).toHaveLength(1);
    expect(conf()).toBe('1');
    expect(() => readFileSync(hostPath('conf/new'))).toThrow(/ENOENT/);
    expect(sim.deps.store.events({ stack: 'shop' }).filter(({ reason }) => reason === 'FilesAhead')).toEqual([]);
    push({ 'stack.yaml': HOOK.replace(/hooks.*/, '') });
    expect(codes(await sim.apply())).toEqual([]);
    expect([conf(), readFileSync(hostPath('conf/new'), 'utf8')]).toEqual(['2', 'x']);
  });

  it('are reverted if Compose fails before it replaces a container', async () => {
    push({ 'conf/c': '2' });
    sim.world.failNext('up');
    expect(codes(await sim.apply())).toHaveLength(1);
    expect(conf()).toBe('1');
  });

  it('are not reverted once a container was replaced, even if the next attempt fails earlier', async () => {
    push({ 'conf/c': '2' });
    const { engine } = sim.deps;
    const { up } = engine;
    engine.up = async (input) => {
      engine.up = up;
      await up(input);
      throw new Error('the start failed');
    };
    expect(codes(await sim.apply())).toHaveLength(1);
    expect(conf()).toBe('2');
    push({ 'compose.yaml': compose(BUILT), 'conf/c': '3' });
    sim.world.failNext('build');
    expect(codes(await sim.apply())).toHaveLength(1);
    expect(conf()).toBe('3');
  });

  it('cause an event if they cannot be reverted', async () => {
    push({ 'compose.yaml': compose(BUILT), 'conf/c': '2' });
    const { source } = sim;
    const read = source.blob.bind(source);
    sim.world.failNext('build');
    const progress = {
      onStepStart: (_phase: string, _target: string, step: string) => {
        if (step !== 'build-images') return;
        source.blob = async (oid, maxBytes) => {
          const bytes = await read(oid, maxBytes);
          if (Buffer.from(bytes).toString() === '1') throw new Error('the disk is gone');
          return bytes;
        };
      },
    };
    expect(codes(await sim.apply({ progress }))).toHaveLength(1);
    expect(sim.deps.store.events({ stack: 'shop' }).map(({ reason, message }) => [reason, message])).toContainEqual([
      'FilesAhead',
      expect.stringMatching(/\b[0-9a-f]{7}.*the disk is gone/),
    ]);
  });

  it('keep the original error and release the lease if both the revert and its event fail', async () => {
    push({ 'compose.yaml': compose(BUILT), 'conf/c': '2' });
    const { source } = sim;
    const { store } = sim.deps;
    const [read, appendEvent] = [source.blob.bind(source), store.appendEvent.bind(store)];
    failBuild(() => {
      source.blob = () => Promise.reject(new Error('the disk is gone'));
      store.appendEvent = () => {
        throw new Error('the disk is full');
      };
    });
    const outcome = await sim.apply();
    expect([...outcome!.failures.values()].map(({ message }) => message)).toEqual(['injected fault']);
    [source.blob, store.appendEvent] = [read, appendEvent];
    expect(codes(await sim.apply())).toEqual([]);
    expect(conf()).toBe('2');
  });

  it('fail with FILES_FAILED, not an engine error, if the attempt cannot be stored before their step', async () => {
    push({ 'conf/c': '2' });
    const { store } = sim.deps;
    const putAttempt = store.putAttempt.bind(store);
    store.putAttempt = () => {
      store.putAttempt = putAttempt;
      throw new Fault('FILES_FAILED', 'state.db could not be written: the disk is full');
    };
    const outcome = await sim.apply();
    expect(codes(outcome)).toEqual(['FILES_FAILED']);
    expect([...outcome!.failures.values()][0]!.message).toMatch(/the disk is full/);
    expect(conf()).toBe('1');
  });

  it('are not overwritten if the service wrote them', async () => {
    mkdirSync(hostPath('data'), { recursive: true });
    writeFileSync(hostPath('data/db'), 'precious');
    push({ 'data/db': 'seed', 'conf/c': '2' });
    expect(await sim.evaluate()).toMatchObject([
      { fault: { code: 'FILE_IN_THE_WAY', data: { path: 'stacks/shop/data/db' } } },
    ]);
    expect(await sim.apply()).toBeNull();
    expect([readFileSync(hostPath('data/db'), 'utf8'), conf()]).toEqual(['precious', '1']);
  });

  it('are kept if the service writes them during the deploy, and the others are reverted', async () => {
    push({ 'conf/c': '2', 'conf/new': 'x', 'data/db': 'seed' });
    const { source } = sim;
    const read = source.blob.bind(source);
    source.blob = async (oid, maxBytes) => {
      const bytes = await read(oid, maxBytes);
      if (Buffer.from(bytes).toString() === 'seed' && isApplying) {
        mkdirSync(hostPath('data'), { recursive: true });
        writeFileSync(hostPath('data/db'), 'precious');
      }
      return bytes;
    };
    let isApplying = false;
    const progress = {
      onStepStart: (_phase: string, _target: string, step: string) => {
        isApplying = step === 'materialize';
      },
    };
    expect(codes(await sim.apply({ progress }))).toEqual(['FILE_IN_THE_WAY']);
    expect([readFileSync(hostPath('data/db'), 'utf8'), conf()]).toEqual(['precious', '1']);
    expect(() => readFileSync(hostPath('conf/new'))).toThrow(/ENOENT/);
    source.blob = read;
    renameSync(hostPath('data/db'), hostPath('data/mine'));
    expect(codes(await sim.apply())).toEqual([]);
    expect([readFileSync(hostPath('data/db'), 'utf8'), conf()]).toEqual(['seed', '2']);
  });

  it('are kept if the service wrote them and a refused commit has identical content', async () => {
    mkdirSync(hostPath('data'), { recursive: true });
    writeFileSync(hostPath('data/db'), 'precious');
    writeFileSync(hostPath('data/same'), 'of both');
    push({ 'data/db': 'seed', 'data/same': 'of both' });
    expect(await sim.evaluate()).toMatchObject([{ fault: { code: 'FILE_IN_THE_WAY' } }]);
    expect(await sim.apply()).toBeNull();
    expect(['db', 'same'].map((name) => readFileSync(hostPath(`data/${name}`), 'utf8'))).toEqual([
      'precious',
      'of both',
    ]);
  });

  it.each(['at once', 'by a later try'])(
    'are kept if the service wrote them and a failed commit with identical content is reverted %s',
    async (when) => {
      mkdirSync(hostPath('data'), { recursive: true });
      writeFileSync(hostPath('data/same'), 'of both');
      push({ 'compose.yaml': compose(BUILT), 'data/same': 'of both', 'data/new': 'x', 'conf/c': '2' });
      const { source } = sim;
      const read = source.blob.bind(source);
      if (when !== 'at once') {
        failBuild(() => {
          source.blob = () => Promise.reject(new Error('the disk is gone'));
        });
        expect(codes(await sim.apply())).toHaveLength(1);
        expect(conf()).toBe('2');
        source.blob = read;
        sim.crash();
        push({ 'conf/c': '3' });
      }
      sim.world.failNext('build');
      expect(codes(await sim.apply())).toHaveLength(1);
      expect([readFileSync(hostPath('data/same'), 'utf8'), conf()]).toEqual(['of both', '1']);
      expect(() => readFileSync(hostPath('data/new'))).toThrow(/ENOENT/);
      expect(codes(await sim.apply())).toEqual([]);
      expect([readFileSync(hostPath('data/same'), 'utf8'), conf()]).toEqual([
        'of both',
        when === 'at once' ? '2' : '3',
      ]);
    },
  );

  it('block a move of the stack folder until the service data has been moved too', async () => {
    const moved = { 'stacks/shop/compose.yaml': null, 'stacks/shop/conf/c': null };
    const to = { 'shop/compose.yaml': compose(), 'shop/conf/c': '1' };
    mkdirSync(hostPath('data/deep'), { recursive: true });
    writeFileSync(hostPath('data/deep/db'), 'precious');
    sim.source.push({ ...moved, ...to });
    sim.world.clearCalls();
    const [refused] = await sim.evaluate();
    expect(refused).toMatchObject({
      kind: 'refused',
      fault: { code: 'DATA_LEFT_BEHIND', message: expect.stringContaining('data/deep/db') },
    });
    expect([await sim.apply(), sim.world.mutatingCalls()]).toEqual([null, []]);
    const newFolder = join(sim.dir, 'stacks/shop/tree/shop');
    mkdirSync(newFolder, { recursive: true });
    renameSync(hostPath('data'), join(newFolder, 'data'));
    expect(codes(await sim.apply())).toEqual([]);
    expect(readFileSync(join(newFolder, 'data/deep/db'), 'utf8')).toBe('precious');
  });

  it('do not count as left behind after a manual move into a subfolder of the old folder', async () => {
    mkdirSync(hostPath('data'), { recursive: true });
    writeFileSync(hostPath('data/db'), 'precious');
    const to = { 'stacks/shop/app/compose.yaml': compose(), 'stacks/shop/app/conf/c': '1' };
    const fleet = 'apiVersion: windlass/v1\nkind: Fleet\ndiscover: ["stacks/*/app"]\n';
    const stack = 'apiVersion: windlass/v1\nkind: Stack\nname: shop\n';
    sim.source.push({
      'stacks/shop/compose.yaml': null,
      'stacks/shop/conf/c': null,
      'stacks/shop/app/stack.yaml': stack,
      'fleet.yaml': fleet,
      ...to,
    });
    const [refused] = await sim.evaluate();
    expect(refused).toMatchObject({ kind: 'refused', fault: { code: 'DATA_LEFT_BEHIND' } });
    mkdirSync(hostPath('app'), { recursive: true });
    renameSync(hostPath('data'), hostPath('app/data'));
    expect(codes(await sim.apply())).toEqual([]);
    expect(readFileSync(hostPath('app/data/db'), 'utf8')).toBe('precious');
  });

  it('fail with FILE_REWRITTEN and are not retried if the service rewrites them at each start', async () => {
    const { engine: runtime } = sim.deps;
    const up = runtime.up.bind(runtime);
    runtime.up = async (input) => {
      await up(input);
      writeFileSync(hostPath('conf/c'), `started ${sim.clock.nowMs()}`);
    };
    push({ 'conf/c': '2' });
    const [fault] = [...(await sim.apply())!.failures.values()];
    expect(fault).toMatchObject({ code: 'FILE_REWRITTEN', retry: 'manual', help: expect.stringContaining('ignore') });
  });

  it('with `onFileChange: ignore` are reported if rewritten during a failed deploy, and the others are reverted', async () => {
    const ignoring = compose('    x-windlass: { onFileChange: ignore }\n');
    push({ 'compose.yaml': ignoring, 'data/db': 'seed' });
    expect(codes(await sim.apply())).toEqual([]);
    const newer = ignoring.replace('busybox:1', 'web:1');
    push({ 'compose.yaml': newer, 'stack.yaml': HOOK, 'data/db': 'seed 2', 'data/x': 'new', 'conf/c': '2' });
    const steps: string[] = [];
    const progress = {
      onStepStart: (_phase: string, _target: string, step: string) => {
        if (steps.at(-1) === 'materialize') writeFileSync(hostPath('data/db'), 'seed 2 and rows');
        steps.push(step);
      },
    };
    expect(codes(await sim.apply({ progress }))).toEqual(['HOOK_FAILED']);
    expect([readFileSync(hostPath('data/db'), 'utf8'), conf()]).toEqual(['seed 2 and rows', '1']);
    expect(() => readFileSync(hostPath('data/x'))).toThrow(/ENOENT/);
    const events = sim.deps.store.events({ stack: 'shop' }).filter(({ reason }) => reason === 'FilesAhead');
    expect(events.map(({ message }) => message)).toEqual([
      expect.stringMatching(/some files.*stacks.shop.data.db.*in git/),
    ]);
    push({ 'stack.yaml': HOOK.replace(/hooks.*/, '') });
    expect(codes(await sim.apply())).toEqual([]);
    expect(['data/db', 'data/x', 'conf/c'].map((path) => readFileSync(hostPath(path), 'utf8'))).toEqual([
      'seed 2 and rows',
      'new',
      '2',
    ]);
    expect(await sim.apply()).toBeNull();
  });

  it('with `onFileChange: ignore` keep the changes of the service across deploys', async () => {
    const ignoring = compose('    x-windlass: { onFileChange: ignore }\n');
    push({ 'compose.yaml': ignoring, 'data/db': 'seed' });
    expect(codes(await sim.apply())).toEqual([]);
    writeFileSync(hostPath('data/db'), 'seed and rows');
    expect(await sim.apply()).toBeNull();
    push({ 'compose.yaml': ignoring.replace('busybox:1', 'web:1'), 'conf/c': '2' });
    expect(codes(await sim.apply())).toEqual([]);
    expect([readFileSync(hostPath('data/db'), 'utf8'), conf()]).toEqual(['seed and rows', '2']);
    expect(await sim.apply()).toBeNull();
  });
});
