import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { locateBindSource } from '../../../src/core/state/relative-bind.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { memoryFolder } from '../../sim/memory-folder.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { everyNth, sweep } from '../../sweep.ts';

let sim: SimEnvironment;
let checkout: string;

const service = (volumes: readonly string[], more = {}): string =>
  JSON.stringify({ services: { web: { image: 'windlass-test/busybox:1', volumes, ...more } } });
const stack = (name: string, ...volumes: string[]) => ({ [`stacks/${name}/compose.yaml`]: service(volumes) });
const copy = (name: string) => ({
  [`stacks/${name}.yaml`]: '{ apiVersion: windlass/v1, kind: Stack, files: [shop/compose.yaml] }',
});
const SHOP = { 'stacks/shop/stack.yaml': '{ apiVersion: windlass/v1, kind: Stack }' };

const inTree = (name: string, path: string): string => join(sim.dir, 'stacks', name, 'tree/stacks', path);
const inCheckout = (path: string): string => join(checkout, 'stacks', path);
const sourcesOf = (name: string): string[] =>
  sim.world.container(`${name}-web-1`).spec.mounts.map(({ source }) => source);
const sourceOf = (name: string): string => sourcesOf(name)[0] ?? '';

function write(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

async function deploy(files: Record<string, string | null>): Promise<void> {
  sim.source.push(files);
  expect((await sim.apply())?.failures ?? new Map()).toEqual(new Map());
  await expectInSync();
}

async function expectInSync(): Promise<void> {
  for (const result of await sim.evaluate()) expect(result).toMatchObject({ kind: 'evaluated', diff: { changes: [] } });
}

function loseState(...names: string[]): void {
  for (const name of names) {
    sim.deps.state.forgetDeployment(name);
    sim.deps.state.stack.overlayPins.delete(name);
    sim.deps.state.stack.mountRoots.delete(name);
  }
}

async function listDesiredSources(name: string): Promise<readonly (string | undefined)[]> {
  const result = (await sim.evaluate()).find((evaluation) => evaluation.name === name);
  if (result?.kind !== 'evaluated') throw new Error(JSON.stringify(result));
  return ((await result.resolved.project()).services['web']?.volumes ?? []).map(({ source }) => source);
}

beforeEach(() => {
  checkout = mkdtempSync(join(memoryFolder(), 'wlt-overlay-'));
  write(join(checkout, '.git/HEAD'), '');
  sim = new SimEnvironment();
});
afterEach(() => {
  sim.dispose();
  rmSync(checkout, { recursive: true });
});

describe.each([
  ['without an overlay', false],
  ['with a checkout as the overlay', true],
])('%s', (_name, hasOverlay) => {
  const home = (path: string, name: string): string => (hasOverlay ? inCheckout(path) : inTree(name, path));
  beforeEach(() => {
    if (hasOverlay) sim.useOverlay(checkout);
  });

  describe.each([
    ['a reader', stack('shop', './data:/data'), stack('copier', '../shop/data:/data:ro')],
    ['a writer', stack('shop', './data:/data'), stack('copier', '../shop/data:/data')],
    ['a path with a variable', stack('shop', `\${DATA:-./data}:/data`), stack('copier', '../shop/data:/data:ro')],
    ['a folder of neither', stack('shop', '../media:/data'), stack('copier', '../media:/data')],
  ])('%s', (_case, shop, copier) => {
    it.each([
      ['one commit', [{ ...shop, ...copier }]],
      ['a later commit', [shop, copier]],
      ['an earlier commit', [copier, shop]],
    ])('shares the folder if it comes in %s', async (_order, commits) => {
      for (const files of commits) await deploy(files);
      expect(sourceOf('copier')).toBe(sourceOf('shop'));
    });
  });

  it('leaves a folder that only one stack mounts in its own project folder', async () => {
    await deploy({ ...stack('shop', '../media/a:/data'), ...stack('copier', '../media/b:/data') });
    expect(sourceOf('shop')).toBe(inTree('shop', 'media/a'));
    expect(sourceOf('copier')).toBe(inTree('copier', 'media/b'));
  });

  it('tells the applications of one folder from the environments of one application', async () => {
    const declare = (name: string, key: string, ...volumes: string[]) => ({
      [`stacks/${name}.yaml`]: `{ apiVersion: windlass/v1, kind: Stack, files: [../all/${name}.yaml] }`,
      [`all/${name}.yaml`]: service(volumes).replace('"web"', `"${key}"`),
    });
    await deploy({ ...declare('live', 'web', './data:/a', './own:/b'), ...declare('beta', 'mail', './other:/a') });
    await deploy({ ...declare('next', 'web', './data:/a'), ...declare('beta', 'mail', './other:/a', './data:/b') });
    const [other, shared] = sim.world.container('beta-mail-1').spec.mounts.map(({ source }) => source);
    expect(shared).toBe(sourceOf('live'));
    expect(other).toBe(inTree('beta', '../all/other'));
    expect(sourcesOf('live')[1]).toBe(inTree('live', '../all/own'));
    expect(sourceOf('next')).toBe(inTree('next', '../all/data'));
  });

  it('puts the parts of a folder where the whole is', async () => {
    await deploy({
      ...stack('tv', '../media/tv:/m'),
      ...stack('films', '../media/films:/m'),
      ...stack('player', '../media:/m:ro'),
    });
    expect(sourceOf('tv')).toBe(join(sourceOf('player'), 'tv'));
    expect(sourceOf('films')).toBe(join(sourceOf('player'), 'films'));
  });

  it('shares nothing through a mount of the whole repository', async () => {
    await deploy({ ...stack('editor', '../..:/repo'), ...stack('shop', './data:/data') });
    expect(sourceOf('shop')).toBe(home('shop/data', 'shop'));
  });

  it('keeps a shared folder in place, even empty, when its owner is removed and comes back', async () => {
    await deploy({
      ...stack('shop', './data:/data'),
      'stacks/shop/data/.gitkeep': '',
      ...stack('copier', '../shop/data:/data'),
    });
    const { ino } = statSync(home('shop/data', 'shop'));
    await deploy({ 'stacks/shop/compose.yaml': null, 'stacks/shop/data/.gitkeep': null });
    await sim.run(uninstall(sim.ctx, sim.deps.store.applied('shop')!, 'test', new AbortController().signal));
    expect(statSync(sourceOf('copier')).ino).toBe(ino);
    await deploy(stack('shop', './data:/data'));
    expect(sourceOf('shop')).toBe(home('shop/data', 'shop'));
    expect(sourceOf('copier')).toBe(sourceOf('shop'));
  });

  it('finds a shared folder again after the state is lost', async () => {
    await deploy(stack('shop', '../media:/data'));
    await deploy(stack('copier', '../media:/data'));
    loseState('shop', 'copier');
    expect(await listDesiredSources('shop')).toEqual([inTree('shop', 'media')]);
    expect(await listDesiredSources('copier')).toEqual([inTree('shop', 'media')]);
  });

  it('gives a job the shared folder', async () => {
    await deploy({ ...stack('shop', './data:/data'), ...stack('copier', '../shop/data:/data') });
    const { desired } = sim.deps.store.applied('copier')!;
    expect(locateBindSource(desired, '../shop/data/out')).toBe(join(sourceOf('shop'), 'out'));
  });

  it.runIf(process.getuid?.() === 0)(
    'gives the folder to the user of its writer, although a reader came first',
    async () => {
      await deploy({ ...stack('shop'), ...stack('copier', '../shop/data:/data:ro') });
      mkdirSync(sourceOf('copier'), { recursive: true });
      await deploy({ 'stacks/shop/compose.yaml': service(['./data:/data'], { user: '999' }) });
      expect(statSync(sourceOf('shop')).uid).toBe(999);
    },
  );

  it('moves neither of two separate folders that were deployed, and warns', async () => {
    await deploy(stack('shop', '../media:/data'));
    write(inTree('copier', 'media/film'), 'own');
    await deploy(stack('copier', '../media:/data'));
    expect(sourceOf('copier')).toBe(inTree('copier', 'media'));
    expect(await sim.evaluate()).toContainEqual(
      expect.objectContaining({
        resolved: expect.objectContaining({ diagnostics: [expect.objectContaining({ code: 'MOUNT_NOT_SHARED' })] }),
      }),
    );
    rmSync(inTree('copier', 'media/film'));
    await deploy(stack('copier', '../media:/data', './more:/more'));
    expect(sourceOf('copier')).toBe(inTree('copier', 'media'));
  });

  it('mounts a folder from git once it is committed, if nobody has written to it', async () => {
    await deploy({ ...stack('shop'), ...stack('copier', '../shop/conf:/conf:ro') });
    await deploy({ 'stacks/shop/conf/a': '1' });
    expect(sourceOf('copier')).toBe(inTree('copier', 'shop/conf'));
  });

  describe('a second stack of a Compose file', () => {
    beforeEach(() => write(inCheckout('shop/data/db'), 'rows'));

    it.each([
      ['lists it', copy('beta')],
      ['includes it', { 'stacks/beta/compose.yaml': 'include: [../shop/compose.yaml]' }],
    ])('gets its own folder if it %s, and keeps that when the first is removed', async (_how, beta) => {
      await deploy({ ...SHOP, ...stack('shop', './data:/data') });
      await deploy(beta);
      expect(sourceOf('shop')).toBe(home('shop/data', 'shop'));
      expect(sourceOf('beta')).toBe(inTree('beta', 'shop/data'));
      sim.deps.state.stack.overlayPins.delete('shop');
      sim.source.push({ 'stacks/shop/stack.yaml': 'broken: [' });
      expect(await listDesiredSources('beta')).toEqual([inTree('beta', 'shop/data')]);
    });

    it('leaves the folder to the stack that is declared beside the file, and a reader gets that one', async () => {
      await deploy({
        ...SHOP,
        ...stack('shop', './data:/data'),
        ...copy('beta'),
        ...stack('copier', '../shop/data:/data:ro'),
      });
      expect(sourceOf('shop')).toBe(home('shop/data', 'shop'));
      expect(sourceOf('copier')).toBe(sourceOf('shop'));
      expect(sourceOf('beta')).toBe(inTree('beta', 'shop/data'));
    });

    it('leaves the folder to the stack whose containers use it, also after the state is lost', async () => {
      await deploy({ ...stack('shop', './data:/data'), ...copy('zeta') });
      await deploy({ ...copy('beta'), ...stack('copier', '../shop/data:/data:ro') });
      expect(sourceOf('copier')).toBe(sourceOf('zeta'));
      loseState('zeta', 'beta');
      sim.source.push(copy('alpha'));
      expect(await listDesiredSources('zeta')).toEqual([home('shop/data', 'zeta')]);
      expect(await listDesiredSources('beta')).toEqual([inTree('beta', 'shop/data')]);
      expect(await listDesiredSources('alpha')).toEqual([inTree('alpha', 'shop/data')]);
    });
  });

  describe('a file that git stops tracking', () => {
    const FILES = { 'stacks/shop/data/key': 'key', 'stacks/shop/data/sub/photo.jpg': 'photo' };
    const UNTRACKED = { 'stacks/shop/data/key': null, 'stacks/shop/data/sub/photo.jpg': null };
    const listLeft = (): string[] =>
      ['key', 'sub/photo.jpg'].filter((path) => existsSync(join(sourceOf('shop'), path)));

    it.each(
      sweep(
        [
          [{ '.gitignore': 'data/\n' }, ['key', 'sub/photo.jpg']],
          [{ 'stacks/shop/.gitignore': '/data\r\n' }, ['key', 'sub/photo.jpg']],
          [{ 'stacks/shop/data/.gitignore': '*\n!.gitignore\n' }, ['key', 'sub/photo.jpg']],
          [{ '.gitignore': 'key\n*.jpg\n', 'stacks/.gitignore': '!key\n' }, ['sub/photo.jpg']],
          [{ '.gitignore': '/data\nKEY\n', 'stacks/other/.gitignore': '*' }, []],
          [{}, []],
        ],
        everyNth(3),
      ),
    )('stays only if it is ignored, by %j', async (rules, left) => {
      write(inCheckout('shop/data/upload'), 'live');
      await deploy({ ...stack('shop', './data:/data'), ...FILES });
      await deploy({ ...UNTRACKED, ...rules });
      expect(sourceOf('shop')).toBe(home('shop/data', 'shop'));
      expect(listLeft()).toEqual(left);
      await deploy({ 'stacks/shop/compose.yaml': service(['./data:/data'], { environment: { A: 'b' } }) });
      expect(listLeft()).toEqual(left);
    });

    it('is removed from a read-only mount', async () => {
      write(inCheckout('shop/data/upload'), 'live');
      await deploy({ ...stack('shop', './data:/data:ro'), ...FILES });
      await deploy({ ...UNTRACKED, '.gitignore': 'data/' });
      expect(listLeft()).toEqual([]);
    });

    it("stays in the project folder, although the checkout keeps git's last version", async () => {
      await deploy({ ...stack('shop', './data:/data'), ...FILES });
      write(inCheckout('shop/data/key'), 'key');
      write(inTree('shop', 'shop/data/key'), 'rotated');
      await deploy({ ...UNTRACKED, '.gitignore': 'data/' });
      expect(sourceOf('shop')).toBe(inTree('shop', 'shop/data'));
      expect(readFileSync(inTree('shop', 'shop/data/key'), 'utf8')).toBe('rotated');
      expect(listLeft()).toEqual(['key', 'sub/photo.jpg']);
    });
  });
});

describe('the host files of a second stack of a Compose file', () => {
  beforeEach(() => sim.useOverlay(checkout));

  it('come from the overlay if it only reads them', async () => {
    for (const path of ['certs/key', 'app.conf', 'data/db']) write(inCheckout(`shop/${path}`), 'text');
    await deploy({ ...SHOP, ...stack('shop', './certs:/a:ro', './app.conf:/b', './data:/c'), ...copy('beta') });
    expect(sourcesOf('beta')).toEqual([
      inCheckout('shop/certs'),
      inCheckout('shop/app.conf'),
      inTree('beta', 'shop/data'),
    ]);
  });

  it('never include a file of data, in whose place the engine would create a folder', async () => {
    write(inCheckout('shop/app.db'), 'rows');
    await deploy({ ...SHOP, ...stack('shop', './app.db:/app.db') });
    sim.source.push(copy('beta'));
    expect((await sim.evaluate()).find(({ name }) => name === 'beta')).toMatchObject({
      diagnostics: [{ code: 'REFERENCE_MISSING' }],
    });
    write(inTree('beta', 'shop/app.db'), '');
    await deploy({ README: '' });
    expect(sourceOf('beta')).toBe(inTree('beta', 'shop/app.db'));
  });
});
