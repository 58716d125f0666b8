// Commands find the controller's settings from any folder, and `doctor` and `run --check` explain what is wrong with them.
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest';
import type { CheckResult } from '../../../src/app/system/doctor/check-result.ts';
import { OWNER } from '../../../src/bootstrap/lease-owner.ts';
import { withState } from '../../../src/bootstrap/new-host/place-backup.ts';
import { openApp } from '../../../src/bootstrap/open-app.ts';
import { withOwnOverlay } from '../../../src/bootstrap/own-checkout.ts';
import { readVersion } from '../../../src/bootstrap/package-files.ts';
import { loadSettings } from '../../../src/bootstrap/settings/load.ts';
import { runInProcess } from '../../e2e/in-process.ts';

const HEADER = 'apiVersion: windlass/v1\nkind: Controller\n';
const startDir = process.cwd();
let folder: string;
let state: string;
let config: string;

function writeSettings(extra = ''): void {
  const engine = `nodes: { local: { host: "unix://${folder}/no-engine.sock" } }`;
  fs.writeFileSync(config, `${HEADER}sources: [{ url: ./fleet }]\narchives: { directory: disk }\n${engine}\n${extra}`);
}

/** Leaves what a controller in `work` does, and changes to another folder. */
async function startController(): Promise<void> {
  process.chdir(join(folder, 'work'));
  const opened = await openApp({ config, state }, 'controller', false, () => {});
  await opened.recordSettings!().finally(opened.close);
  withState(state, ({ state }) =>
    state.controller.heartbeat.put({ owner: OWNER, sinceMs: Date.now() + 600_000, version: readVersion() }),
  );
  process.chdir(join(folder, 'elsewhere'));
}

const run = (...args: string[]) => runInProcess([...args, '--state', state]);
const checkSettings = async (): Promise<CheckResult[]> =>
  JSON.parse((await run('doctor', '-o', 'json')).out).filter(({ check }: CheckResult) => check === 'settings');

beforeEach(() => {
  folder = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'wlt-locate-')));
  [state, config] = [join(folder, 'state'), join(folder, 'settings.yaml')];
  for (const name of ['work', 'elsewhere']) fs.mkdirSync(join(folder, name));
  writeSettings();
});
afterEach(() => {
  process.chdir(startDir);
  fs.rmSync(folder, { recursive: true });
});

it('resolves paths as the controller did, also if its file is named', async () => {
  await startController();
  for (const flags of [{ state }, { state, config }])
    expect(await loadSettings(flags)).toMatchObject({
      source: { url: join(folder, 'work/fleet') },
      archives: { place: { directory: join(folder, 'work/disk') } },
    });
});

it('finds a relative state directory beside the named file', async () => {
  config = join(folder, 'work/windlass.yaml');
  writeSettings('state: ../state');
  await startController();
  process.chdir(folder);
  expect((await loadSettings({ config })).stateDir).toBe(state);
});

it('prefers flags and a local file', async () => {
  await startController();
  expect((await loadSettings({ state, source: 'other' })).source?.url).toBe(join(folder, 'elsewhere/other'));
  fs.writeFileSync('windlass.yaml', HEADER);
  expect((await loadSettings({ state })).source).toBeNull();
});

it('validates the clone in which it runs', async () => {
  await startController();
  execFileSync('git', ['init', '-q']);
  fs.writeFileSync('fleet.yaml', 'apiVersion: windlass/v1\nkind: Fleet\nmisspelt: 1\n');
  expect((await run('validate', '--worktree')).out).toContain('misspelt');
  expect((await run('validate')).err).not.toContain('work/fleet');
});

it.each(['settings', 'state'])(
  'reads untracked files only in the clone that the %s name as the overlay',
  async (origin) => {
    const checkout = join(folder, 'work/fleet');
    for (const clone of [checkout, join(folder, 'elsewhere')]) execFileSync('git', ['init', '-q', clone]);
    if (origin === 'settings') writeSettings('overlay: ./fleet');
    await startController();
    if (origin === 'state')
      withState(state, ({ state }) => state.controller.overlay.put({ location: checkout, inode: '1' }));
    const findOverlay = async (flags = {}) =>
      (await withOwnOverlay({ state }, await loadSettings({ source: '.', ...flags }, { user: 'clone' }))).overlay;
    expect(await findOverlay()).toBeUndefined();
    process.chdir(checkout);
    expect(await findOverlay()).toBe(checkout);
    expect(await findOverlay({ overlay: 'none' })).toBeNull();
  },
);

it('gives a copy of the state directory no settings', async () => {
  await startController();
  fs.cpSync(state, `${state}-copy`, { recursive: true });
  expect((await loadSettings({ state: `${state}-copy` })).settingsFile).toBeUndefined();
});

it('names a file that is gone, and does not go on without one that cannot be read', async () => {
  await startController();
  fs.rmSync(config);
  expect((await loadSettings({ state })).warning).toContain(config);
  fs.mkdirSync(config);
  await expect(loadSettings({ state })).rejects.toThrow('EISDIR');
});

it('keeps the record of the running controller when a second one is refused', async () => {
  await startController();
  fs.writeFileSync('other.yaml', HEADER);
  const second = await openApp({ config: 'other.yaml', state, source: '.' }, 'controller', false, () => {});
  await expect(second.recordSettings!().finally(second.close)).rejects.toMatchObject({ code: 'LOCK_HELD' });
  expect((await loadSettings({ state })).settingsFile?.path).toBe(config);
});

it('doctor notices a changed setting, but not a comment', async () => {
  await startController();
  writeSettings('# a comment\n');
  expect(await checkSettings()).toContainEqual({ check: 'settings', ok: true, says: config, help: '' });
  writeSettings('reconcile: { concurrency: 2 }\n');
  expect((await checkSettings())[0]).toMatchObject({ warning: true, says: expect.stringContaining('reconcile') });
});

it.each([
  ['sources: [{ url: ./fleet }]\nvault:\n  kind: sops'],
  ['sources:\n  - url: ./fleet\n  - { name: other, url: ./other }'],
])('starts a controller with an ignored setting, whose line doctor names: %j', async (settings) => {
  fs.writeFileSync(config, `${HEADER}nodes: { local: { host: "unix://${folder}/no-engine.sock" } }\n${settings}\n`);
  await startController();
  const failed = (await checkSettings()).filter(({ ok }) => !ok);
  expect(failed).toMatchObject([{ says: expect.stringContaining(`${config}:6:`) }]);
});

it.each([
  ['hearbeat: {}', /settings\.yaml:6:1: .*hearbeat/],
  ['trust: { deploy: head }', /trust\.deploy/],
  ['api: { listen: "99999" }', /api\.listen/],
])('doctor and the check before a reload name the error in %s', async (line, cause) => {
  await startController();
  writeSettings(line);
  expect((await checkSettings()).at(-1)).toMatchObject({ ok: false, says: expect.stringMatching(cause) });
  expect((await run('run', '--check')).code).toBe(3);
});

it("the check before a reload accepts the controller's own port, but no other that is taken", async () => {
  const occupyPort = async (): Promise<string> => {
    const server = createServer().listen(0, '127.0.0.1');
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    return `listen: "${(server.address() as AddressInfo).port}"`;
  };
  const own = await occupyPort();
  writeSettings(`api: { ${own} }`);
  await startController();
  expect((await run('run', '--check')).code).toBe(0);
  for (const api of [await occupyPort(), `${own}, tls: { certFile: missing, keyFile: missing }`]) {
    writeSettings(`api: { ${api} }`);
    expect((await run('run', '--check')).err).toContain('LISTEN_FAILED');
  }
});
