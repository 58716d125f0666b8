import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { listMountSources } from '../../../src/core/render/mounts/mount-sources.ts';
import { storedOverlay } from '../../../src/operations/overlay/setting.ts';
import { memoryFolder } from '../../sim/memory-folder.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

let sim: SimEnvironment;
let disk: string;
let overlay: string;

const inOverlay = (path: string): string => join(overlay, 'stacks/shop', path);
const inState = (path: string): string => join(sim.dir, 'stacks/shop/tree/stacks/shop', path);
const read = (path: string): string => readFileSync(inOverlay(path), 'utf8');
const compose = (...volumes: string[]): string =>
  JSON.stringify({ services: { web: { image: 'windlass-test/busybox:1', volumes } } });

function write(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

function push(files: Record<string, string | null>): void {
  sim.source.push(Object.fromEntries(Object.entries(files).map(([path, text]) => [`stacks/shop/${path}`, text])));
}

/** The stack's mount sources, or the code with which it is refused. */
async function sources(): Promise<readonly string[] | string | undefined> {
  const [stack] = await sim.evaluate();
  if (stack?.kind === 'evaluated') return listMountSources(await stack.resolved.project()).map(({ path }) => path);
  return stack?.kind === 'refused' ? stack.fault.code : stack?.diagnostics[0]?.code;
}

async function converge(): Promise<void> {
  expect((await sim.apply())?.failures).toEqual(new Map());
  expect(await sim.evaluate()).toMatchObject([{ kind: 'evaluated', diff: { changes: [] } }]);
}

beforeEach(() => {
  disk = mkdtempSync(join(memoryFolder(), 'wlt-overlay-'));
  overlay = join(disk, 'checkout');
  write(join(overlay, 'README'), '');
  sim = new SimEnvironment();
  sim.useOverlay(overlay);
});
afterEach(() => {
  sim.dispose();
  rmSync(disk, { recursive: true });
});

describe('an untracked mount source', () => {
  it.each(['./data', '../media', '../../../beside', './a&b'])('%s is used in place', async (path) => {
    write(inOverlay(`${path}/db`), 'rows');
    push({ 'compose.yaml': compose(`${path}:/data`), 'data/.gitkeep': '' });
    await converge();
    expect(await sources()).toEqual([inOverlay(path)]);
    expect(existsSync(inOverlay('data/.gitkeep'))).toBe(false);
    expect(storedOverlay(sim.deps.state)).toBe(overlay);
  });

  it('may be a link, but not a dangling one', async () => {
    mkdirSync(inOverlay(''), { recursive: true });
    symlinkSync(join(disk, 'other'), inOverlay('data'));
    push({ 'compose.yaml': compose('./data/db:/data') });
    expect(await sources()).toBe('OVERLAY_UNAVAILABLE');
    write(join(disk, 'other/db/rows'), 'rows');
    expect(await sources()).toEqual([inOverlay('data/db')]);
  });

  it('is refused when it appears in the overlay after the service wrote to the state directory', async () => {
    push({ 'compose.yaml': compose('./data:/data') });
    await converge();
    write(inState('data/db'), 'live');
    mkdirSync(inOverlay('data'), { recursive: true });
    expect(await sources()).toEqual([inState('data')]);
    write(inOverlay('data/db'), 'old');
    expect(await sources()).toBe('OVERLAY_CONFLICT');
  });

  it('redeploys its service when it is an edited secret file', async () => {
    write(inOverlay('token'), 'first-token');
    push({
      'compose.yaml':
        'services: { web: { image: "windlass-test/busybox:1", secrets: [token] } }\nsecrets: { token: { file: ./token } }',
    });
    await converge();
    write(inOverlay('token'), 'first-token');
    expect(await sim.apply()).toBeNull();
    write(inOverlay('token'), 'second-token');
    expect(await sim.evaluate()).toMatchObject([{ diff: { changes: [{ repair: 'recreate' }] } }]);
    await converge();
    expect(sim.hidden).toContain('second-token');
  });
});

describe('a data folder that exists nowhere yet', () => {
  const makeCheckout = (): void => write(join(overlay, '.git/HEAD'), '');
  const declareCopy = (): void =>
    void sim.source.push({
      'stacks/copy/stack.yaml': '{ apiVersion: windlass/v1, kind: Stack, files: [../shop/compose.yaml] }',
    });

  it.each([{}, { 'data/.gitkeep': '' }])('is created in a checkout, beside %j', async (files) => {
    makeCheckout();
    push({ 'compose.yaml': compose('./data:/data'), ...files });
    await converge();
    expect(await sources()).toEqual([inOverlay('data')]);
    expect(statSync(inOverlay('data')).isDirectory()).toBe(true);
    rmSync(inOverlay('data'), { recursive: true });
    expect(await sources()).toBe('OVERLAY_UNAVAILABLE');
  });

  it.runIf(process.getuid?.() === 0)("belongs to its service, below folders of the checkout's owner", async () => {
    makeCheckout();
    chownSync(overlay, 4321, 4321);
    const web = { image: 'windlass-test/busybox:1', user: '999', volumes: ['./data/db:/data'] };
    push({ 'compose.yaml': JSON.stringify({ services: { web } }) });
    await converge();
    expect(['..', '.', 'data', 'data/db'].map((path) => statSync(inOverlay(path)).uid)).toEqual([
      4321, 4321, 4321, 999,
    ]);
  });

  it('stays in the state directory, with later folders, if the stack was deployed there', async () => {
    push({ 'compose.yaml': compose('./data:/data') });
    await converge();
    makeCheckout();
    expect(await sim.apply()).toBeNull();
    push({ 'compose.yaml': compose('./data:/data', './more:/more') });
    expect(await sources()).toEqual([inState('data'), inState('more')]);
  });

  it.each([
    ['read-only', ['./data:/data:ro']],
    ["outside the stack's folder", ['../data:/data']],
    ['inside a mount from git', ['.:/app', './data:/data']],
  ])('is not created in a checkout if it is %s', async (_name, volumes) => {
    makeCheckout();
    push({ 'compose.yaml': compose(...volumes) });
    await converge();
    expect(existsSync(join(overlay, 'stacks'))).toBe(false);
  });

  it('does not block the fix of a first deploy that failed, if it was removed meanwhile', async () => {
    makeCheckout();
    push({ 'compose.yaml': compose('./data:/data') });
    sim.deps.state.stack.overlayPins.put('shop', [
      ['stacks/shop/data', { location: inOverlay('data'), inode: '7', isNew: true }],
    ]);
    await converge();
    expect(existsSync(inOverlay('data'))).toBe(true);
  });

  it('is not shared with a later stack of the same Compose file', async () => {
    makeCheckout();
    push({ 'compose.yaml': compose('./data:/data') });
    await converge();
    write(inOverlay('data/db'), 'rows');
    push({ 'stack.yaml': '{ apiVersion: windlass/v1, kind: Stack }' });
    declareCopy();
    expect((await sim.apply())?.failures).toEqual(new Map());
    expect(sim.world.container('shop-web-1').spec.mounts).toMatchObject([{ source: inOverlay('data') }]);
    expect(sim.world.container('copy-web-1').spec.mounts).toMatchObject([
      { source: expect.stringContaining(join(sim.dir, 'stacks/copy/tree')) },
    ]);
  });
});

describe('data that is deployed from the overlay', () => {
  beforeEach(async () => {
    write(inOverlay('data/db'), 'rows');
    push({ 'compose.yaml': compose('./data:/data') });
    await converge();
  });

  it.each([
    ['the overlay', () => overlay],
    ['its folder', () => inOverlay('data')],
  ])('is refused while %s is missing or unmounted', async (_name, path) => {
    renameSync(path(), join(disk, 'away'));
    expect(await sources()).toBe('OVERLAY_UNAVAILABLE');
    mkdirSync(path());
    expect(await sources()).toBe('OVERLAY_UNAVAILABLE');
    renameSync(join(disk, 'away'), path());
    expect(await sources()).toEqual([inOverlay('data')]);
  });

  it('follows another overlay setting only after it was moved', async () => {
    sim.useOverlay(null);
    expect(await sources()).toBe('OVERLAY_CONFLICT');
    renameSync(overlay, join(disk, 'moved'));
    overlay = join(disk, 'moved');
    sim.useOverlay(overlay);
    await converge();
    expect(await sources()).toEqual([inOverlay('data')]);
  });

  it('stays in place when git starts to track a file in it', async () => {
    push({ 'data/seed': 'seed' });
    await converge();
    expect([await sources(), read('data/seed'), read('data/db')]).toEqual([[inOverlay('data')], 'seed', 'rows']);
  });

  it('is not overwritten by a committed file of the same name', async () => {
    push({ 'data/db': 'empty' });
    expect(await sources()).toBe('FILE_IN_THE_WAY');
  });

  it('is not left behind when the stack moves in git', async () => {
    sim.source.push({ 'stacks/shop/compose.yaml': null, 'shop/compose.yaml': compose('./data:/data') });
    expect(await sources()).toBe('DATA_LEFT_BEHIND');
  });

  it('is not mounted by an isolated copy', async () => {
    // The deployed stack plays its own copy here, which leaves its data behind.
    push({ 'stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nonDataLeft: warn\n' });
    Object.assign(sim.source, { variant: () => ({ isolated: true }) });
    sim.crash();
    expect(await sources()).toEqual([inState('data')]);
  });
});

describe('a tracked mount source', () => {
  it('comes from git when it is read-only and holds no untracked file', async () => {
    write(inOverlay('config/app.yml'), 'uncommitted');
    push({ 'compose.yaml': compose('./config:/config:ro'), 'config/app.yml': '1' });
    await converge();
    write(inOverlay('config/.app.yml.swp'), '');
    expect(await sources()).toEqual([inState('config')]);
  });

  it('keeps a rewritten placeholder and its mode', async () => {
    write(inOverlay('acme.json'), 'certificates');
    chmodSync(inOverlay('acme.json'), 0o600);
    push({ 'compose.yaml': compose('./acme.json:/acme.json'), 'acme.json': '{}' });
    await converge();
    expect(await sources()).toEqual([inOverlay('acme.json')]);
    push({ 'acme.json': '[]' });
    expect(await sources()).toBe('FILE_IN_THE_WAY');
    push({ 'acme.json': null });
    await converge();
    expect([read('acme.json'), statSync(inOverlay('acme.json')).mode & 0o777]).toEqual(['certificates', 0o600]);
  });

  it.each(['rw', 'ro'])('follows git in a mixed %s folder', async (mode) => {
    const tracked = { 'config/app.yml': '1', 'config/old.yml': 'old' };
    for (const [path, text] of Object.entries({ ...tracked, 'config/key': 'key' })) write(inOverlay(path), text);
    push({ 'compose.yaml': compose(`./config:/config:${mode}`), ...tracked });
    await converge();
    push({ 'config/app.yml': '2', 'config/old.yml': null });
    await converge();
    expect([read('config/app.yml'), existsSync(inOverlay('config/old.yml'))]).toEqual(['2', false]);
    push({ 'compose.yaml': compose() });
    await converge();
    expect([read('config/app.yml'), read('config/key')]).toEqual(['2', 'key']);
  });

  it('is brought up to date when the checkout is behind', async () => {
    write(inOverlay('config/app.yml'), '1');
    write(inOverlay('config/db'), 'rows');
    push({ 'compose.yaml': compose('./config:/config'), 'config/app.yml': '1' });
    push({ 'config/app.yml': '2' });
    await converge();
    expect(read('config/app.yml')).toBe('2');
  });
});

describe('an overlay on the node', () => {
  const declare = (settings: string): void =>
    push({
      'compose.yaml': compose('./data:/data'),
      'stack.yaml': `{ apiVersion: windlass/v1, kind: Stack, ${settings} }`,
    });

  beforeEach(() => {
    Object.assign(sim.hostFiles, { isOverlayOnNode: true });
    write(inOverlay('data/db'), 'rows');
  });

  it('is used in place, and not remembered for the other nodes', async () => {
    declare('');
    await converge();
    expect([await sources(), storedOverlay(sim.deps.state)]).toEqual([[inOverlay('data')], null]);
  });

  it('is not read while the fleet is loaded', async () => {
    declare('files: [compose.yaml, local.yaml], envFiles: [local.env]');
    const { fleet } = await sim.ctx.reader.read(await sim.source.fetch());
    expect(fleet.stacks.get('shop')?.layout).toMatchObject({
      files: ['stacks/shop/compose.yaml', 'stacks/shop/local.yaml'],
      envFiles: ['stacks/shop/local.env'],
    });
  });

  it.each([
    ['.env', 'COMPOSE_PROJECT_NAME=store', 'name: shop'],
    ['.env', 'COMPOSE_FILE=compose.yaml:more.yaml', 'files: [compose.yaml]'],
    ['compose.override.yaml', 'services: {}', 'files: [compose.yaml]'],
  ])('stops the stack if its %s (%s) chooses what git leaves open', async (file, text, setting) => {
    write(inOverlay(file), text);
    declare('');
    expect(await sources()).toBe('NODE_OVERLAY_SETTING');
    declare(setting);
    expect(await sources()).toEqual([inOverlay('data')]);
  });
});

it('names each data folder that has vanished from the overlay', async () => {
  for (const folder of ['data', 'kept', 'uploads']) write(inOverlay(`${folder}/orders`), '42');
  push({ 'compose.yaml': compose('./data:/data', './kept:/kept', './uploads:/uploads') });
  await converge();
  for (const folder of ['data', 'uploads']) rmSync(inOverlay(folder), { recursive: true });
  expect(await sources()).toBe('OVERLAY_UNAVAILABLE');
  expect(await sources()).toBe('OVERLAY_UNAVAILABLE');
  expect(sim.deps.state.stack.watchedData.get('shop')?.vanished).toMatchObject([
    { notice: { kind: 'vanished', location: { path: inOverlay('data') } } },
    { notice: { kind: 'vanished', location: { path: inOverlay('uploads') } } },
  ]);
});
