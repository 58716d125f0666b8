// Which commits reach a container: every input counts however it is reached, and nothing else does.
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { digestParts } from '../../../src/core/render/content-digests.ts';
import { LABELS } from '../../../src/core/state/labels.ts';
import { link } from '../../sim/memory-source.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { everyNth, sweep } from '../../sweep.ts';

type Files = Record<string, string | null>;

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

const IMAGE = 'image: "windlass-test/busybox:1"';
const FROM = 'FROM windlass-test/busybox:1\n';
const COPY = `${FROM}COPY . /app\n`;
const FAILING_HOOK =
  'apiVersion: windlass/v1\nkind: Stack\nhooks: { pre_update: [{ http: { url: "http://10.0.0.9/" } }] }\n';

const compose = (web: string, more = ''): Files => ({ 'shop/compose.yaml': `services:\n  web: { ${web} }\n${more}` });
const mounting = (source: string, more = ''): Files => compose(`${IMAGE}, volumes: ["${source}:/m:ro"]${more}`);
const hostPath = (path: string): string => join(sim.dir, 'stacks/shop/tree', path);
const getWeb = () => sim.world.container('shop-web-1');

async function apply(files: Files): Promise<string[]> {
  sim.source.push(files);
  expect(await sim.evaluate()).toMatchObject([{ kind: 'evaluated' }]);
  return [...((await sim.apply())?.failures.values() ?? [])].map(({ code }) => code);
}

async function plan(files: Files = {}): Promise<string[]> {
  sim.source.push(files);
  const [evaluation] = await sim.evaluate();
  if (evaluation?.kind !== 'evaluated') throw new Error(JSON.stringify(evaluation));
  return evaluation.diff.changes.map(({ repair, service, cause }) => `${repair} ${service}: ${cause}`);
}

const BASE = { 'shop/base/Dockerfile': FROM };
const NEW_BASE = { 'shop/base/Dockerfile': `${FROM}ENV A=1\n` };
const BASE_SERVICE = '  base: { build: ./base, image: shop-base, scale: 0 }\n';

it.each<[string, Files, Files]>(
  sweep(
    [
      ['a file behind a link', { ...mounting('./a'), 'shop/a': link('../lib/a'), 'lib/a': '1' }, { 'lib/a': '2' }],
      ['a folder behind a link', { ...mounting('./a'), 'shop/a': link('b'), 'shop/b/x': '1' }, { 'shop/b/y': '2' }],
      ['a file in a linked folder', { ...mounting('./a/x'), 'shop/a': link('../lib'), 'lib/x': '1' }, { 'lib/x': '2' }],
      [
        'a link in a chain',
        { ...mounting('./a'), 'shop/a': link('../lib/now/x'), 'lib/now': link('v1'), 'lib/v1/x': '1', 'lib/v2/x': '2' },
        { 'lib/now': link('v2') },
      ],
      [
        'the target of a link that is only signalled',
        {
          ...mounting('./a', ', x-windlass: { onFileChange: "signal:HUP" }'),
          'shop/a': link('b'),
          'shop/b': '1',
          'shop/c': '2',
        },
        { 'shop/a': link('c') },
      ],
      [
        'a config behind a link',
        { ...compose(`${IMAGE}, configs: [c]`, 'configs: { c: { file: ./a } }\n'), 'shop/a': link('b'), 'shop/b': '1' },
        { 'shop/b': '2' },
      ],
      [
        'a seccomp profile',
        { ...compose(`${IMAGE}, security_opt: ["seccomp=../lib/p.json"]`), 'lib/p.json': '{}' },
        { 'lib/p.json': '{"a":1}' },
      ],
      [
        'a linked context',
        { ...compose('build: ./app'), 'shop/app': link('../lib'), 'lib/Dockerfile': COPY },
        { 'lib/x': '1' },
      ],
      [
        'a Dockerfile outside the context',
        { ...compose('build: { context: ./app, dockerfile: ../../lib/D }'), 'shop/app/x': '1', 'lib/D': FROM },
        { 'lib/D': COPY },
      ],
      [
        'a Dockerfile that ignores itself',
        { ...compose('build: ./app'), 'shop/app/.dockerignore': 'Dockerfile', 'shop/app/Dockerfile': FROM },
        { 'shop/app/Dockerfile': COPY },
      ],
      [
        'a file that only the ignore file of the context excludes',
        {
          ...compose('build: .'),
          'shop/Dockerfile': COPY,
          'shop/.dockerignore': 'x',
          'shop/Dockerfile.dockerignore': 'y',
        },
        { 'shop/x': '1' },
      ],
      [
        'the image after FROM',
        { ...compose('build: ./web', BASE_SERVICE), ...BASE, 'shop/web/Dockerfile': 'FROM shop-base\n' },
        NEW_BASE,
      ],
      [
        'the build of another service that it runs',
        { ...compose('image: shop-base', BASE_SERVICE), ...BASE },
        NEW_BASE,
      ],
    ],
    everyNth(3),
  ),
)('recreates a service for a change of %s', async (_name, before, change) => {
  expect(await apply(before)).toEqual([]);
  const { id } = getWeb();
  expect(await plan(change)).toEqual([expect.stringMatching(/^recreate web: (content|build)-changed/)]);
  expect(await apply({})).toEqual([]);
  expect(getWeb().id).not.toBe(id);
  expect(await plan()).toEqual([]);
});

it('writes the file behind a link in place for a signal, and repairs an edit of it', async () => {
  await apply({
    ...mounting('./a', ', x-windlass: { onFileChange: "signal:HUP" }'),
    'shop/a': link('b'),
    'shop/b': '1',
  });
  const { ino } = statSync(hostPath('shop/b'));
  expect(await plan({ 'shop/b': '2' })).toEqual(['signal web: content-changed']);
  await apply({});
  expect(statSync(hostPath('shop/b')).ino).toBe(ino);
  writeFileSync(hostPath('shop/b'), 'edited');
  expect(await plan()).toEqual(['recreate web: file-edited']);
});

it('plans nothing for a file that the build ignores', async () => {
  await apply({ ...compose('build: .'), 'shop/Dockerfile': COPY, 'shop/.dockerignore': '**/*.md\n!keep.md' });
  expect(await plan({ 'shop/README.md': '1' })).toEqual([]);
  expect(await plan({ 'shop/keep.md': '1' })).toEqual(['recreate web: build-changed']);
});

it('keeps the container and runs no hook if the new build is identical', async () => {
  await apply({ ...compose('build: ./app'), 'shop/app/Dockerfile': FROM, 'shop/stack.yaml': FAILING_HOOK });
  const { id, spec } = getWeb();
  const moved = { ...compose('build: ./moved'), 'shop/app': null, 'shop/moved/Dockerfile': FROM };
  for (const change of [{ 'shop/app/unused': '1' }, { 'shop/app/Dockerfile': `# Note\n${FROM}` }, moved]) {
    expect(await apply(change)).toEqual([]);
    expect([getWeb().id, sim.world.engine.imageId('shop-web'), await plan()]).toEqual([id, spec.imageId, []]);
  }
  expect(await apply({ 'shop/moved/Dockerfile': COPY })).toEqual(['HOOK_FAILED']);
});

it('builds from the commit, without what a service wrote into the context', async () => {
  await apply({ ...compose('build: .'), 'shop/Dockerfile': COPY });
  writeFileSync(hostPath('shop/data'), 'written by a service');
  await apply({ 'shop/x': 'from git' });
  const content = sim.world.builtContents.get(getWeb().spec.imageId);
  expect(content).toContain('from git');
  expect(content).not.toContain('written by a service');
});

describe('after an upgrade from a release that digested other inputs', () => {
  const LINKED = { ...mounting('./a'), 'shop/a': link('b'), 'shop/b': '1' };
  const IGNORING = { ...compose('build: .'), 'shop/Dockerfile': COPY, 'shop/.dockerignore': 'b', 'shop/b': '1' };

  function forgetInputDigests(): void {
    const { resolveMetadata, digestAliases } = sim.deps.state.stack;
    const { hasInputDigests: _, ...metadata } = resolveMetadata.get('shop')!;
    resolveMetadata.put('shop', { ...metadata, inputDigest: 'of the release' });
    digestAliases.delete('shop');
    sim.crash();
  }

  async function deployAsRelease(files: Files): Promise<void> {
    await plan(files);
    forgetInputDigests();
    await apply({});
    forgetInputDigests();
  }

  it('keeps the labels, also while other services are deployed', async () => {
    await deployAsRelease(LINKED);
    const { oid } = (await sim.source.list(sim.source.head!)).entries.find(({ path }) => path === 'shop/a')!;
    expect(getWeb().spec.labels[LABELS.content]).toBe(digestParts('/m', digestParts('120000', oid)));
    expect(await plan()).toEqual([]);
    await apply(compose(`${IMAGE}, volumes: ["./a:/m:ro"]`, `  other: { ${IMAGE} }\n`));
    expect(await plan()).toEqual([]);
    expect(await plan({ 'shop/b': '2' })).toEqual(['recreate web: content-changed']);
  });

  it('judges a commit that arrives with the upgrade by the new rules', async () => {
    await deployAsRelease(LINKED);
    expect(await plan({ 'shop/b': '2' })).toEqual(['recreate web: content-changed']);
    expect(await plan({ 'shop/b': '1' })).toEqual([]);
  });

  it('does not build again', async () => {
    await deployAsRelease(IGNORING);
    expect(await plan({ 'shop/b': '2' })).toEqual([]);
    expect(await plan({ 'shop/c': '2' })).toEqual(['recreate web: build-changed']);
  });
});

describe('a mounted folder that a commit renames', () => {
  const RENAMED = { 'shop/html': null, 'shop/public/index': 'hello' };
  const failUp = () => sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'refused'));

  /** Applies the commit, and returns what the old folder holds when the containers are about to change. */
  async function observeDuringUpdate(files: Files): Promise<unknown> {
    sim.source.push(files);
    let seen: unknown;
    const onStepStart = (_phase: string, _target: string, step: string) => {
      if (step === 'converge') seen = [existsSync(hostPath('shop/html')), existsSync(hostPath('shop/html/index'))];
    };
    expect((await sim.apply({ progress: { onStepStart } }))?.failures.size).toBe(0);
    return seen;
  }

  it.each<[string, Files]>([
    ['directly', mounting('./html')],
    ['through a link', { ...mounting('./site'), 'shop/site': link('html') }],
  ])('stays until the container that mounts it %s is replaced', async (_name, files) => {
    await apply({ ...files, 'shop/html/index': 'hello' });
    expect(await observeDuringUpdate({ ...mounting('./public'), ...RENAMED })).toEqual([true, true]);
    expect([existsSync(hostPath('shop/html')), await plan()]).toEqual([false, []]);
  });

  it('is emptied first if a new container would see it', async () => {
    const other = `  other: { ${IMAGE}, volumes: [".:/all:ro"] }\n`;
    const stack = (source: string) => compose(`${IMAGE}, volumes: ["${source}:/m:ro"]`, other);
    await apply({ ...stack('./html'), 'shop/html/index': 'hello' });
    expect(await observeDuringUpdate({ ...stack('./public'), ...RENAMED })).toEqual([true, false]);
    expect([existsSync(hostPath('shop/html')), await plan()]).toEqual([false, []]);
  });

  it('is the same folder after a failed update', async () => {
    await apply({ ...mounting('./html'), 'shop/html/index': 'hello' });
    const { birthtimeNs, ino } = statSync(hostPath('shop/html'), { bigint: true });
    failUp();
    expect(await apply({ ...mounting('./public'), ...RENAMED })).toEqual(['COMPOSE_FAILED']);
    expect(statSync(hostPath('shop/html'), { bigint: true })).toMatchObject({ birthtimeNs, ino });
    expect(readFileSync(hostPath('shop/html/index'), 'utf8')).toBe('hello');
  });

  it('gets a new container at the revert if a link had taken its place', async () => {
    await apply({ ...mounting('./html'), 'shop/html/index': 'hello' });
    sim.source.push(RENAMED);
    failUp();
    expect(await apply({ 'shop/html': link('public') })).toEqual(['COMPOSE_FAILED']);
    sim.source.push({ 'shop/html': null, 'shop/public': null });
    expect(await plan({ 'shop/html/index': 'hello' })).toEqual(['recreate web: file-edited']);
  });
});
