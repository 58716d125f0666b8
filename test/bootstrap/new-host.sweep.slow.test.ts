// Tests the recovery kit, the controller's own backups and `windlass bootstrap` on real files, without an engine.
import { spawnSync } from 'node:child_process';
import { appendFileSync, chmodSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Encrypter } from 'age-encryption';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { generateAgeIdentity } from '../../src/adapters/vault/age.ts';
import { checkRecovery } from '../../src/app/system/doctor/recovery-check.ts';
import { SelfBackupSchedule } from '../../src/controller/schedules/self-backup.ts';
import type { ControllerScope } from '../../src/controller/scope.ts';
import { createRequestSnapshot } from '../../src/core/request/transitions.ts';
import { BackupStore } from '../../src/operations/archive/own-backup-store.ts';
import { assertControllerGone, findNewestBackup } from '../../src/operations/self-backup/find-backup.ts';
import { publishEvent } from '../../src/state/event-bus.ts';
import { until } from '../e2e/fleet.ts';
import { PROGRAM } from '../program.ts';
import { bySuite } from '../sweep.ts';
import { LostHost } from './lost-host.ts';

const { signal } = new AbortController();
// Deriving a key from a passphrase takes seconds. test/adapters/vault/kit-file.slow.test.ts uses the real work factor.
const { setPassphrase } = Encrypter.prototype;
Encrypter.prototype.setPassphrase = function (this: Encrypter, passphrase: string) {
  this.setScryptWorkFactor(4);
  setPassphrase.call(this, passphrase);
};

let host: LostHost;
beforeEach(() => {
  host = new LostHost();
  vi.stubEnv('HOME', host.people.folder);
  vi.stubEnv('XDG_CONFIG_HOME', '');
});
afterEach(() => {
  vi.unstubAllEnvs();
  host.close();
});

const failure = (code: number, text: string) => ({ code, err: expect.stringContaining(text) });
const listBackups = (): string[] => host.listFiles(host.replica).filter((path) => path.endsWith('.json'));
const readChecks = async () => await host.withDependencies(checkRecovery);

describe('a bootstrap', { timeout: 120_000 }, () => {
  it('restores what changed after the kit was written, with modes and variables', async () => {
    vi.stubEnv('WINDLASS_SECRET_MAIL', `it's "$only-in-the" variable`);
    vi.stubEnv('SOPS_AGE_KEY_FILE', join(host.disk, 'home/sops.txt'));
    host.write('home/sops.txt', 'only-in-the-sops-file');
    await host.writeKit();
    vi.stubEnv('WINDLASS_SECRET_MAIL', '');
    vi.stubEnv('SOPS_AGE_KEY_FILE', '');
    appendFileSync(host.config, 'reconcile: { interval: 7m }\n');
    host.write('etc/token', 'only-in-the-new-token-file');
    await host.setSecret('only-in-the-vault');
    const [settings, signingKey] = [host.read('etc/windlass.yaml'), host.read('state/archive-signing.pem')];
    const stored = [host.kit, ...host.listFiles(host.replica)].map((path) => readFileSync(path, 'latin1'));
    expect(stored.join()).not.toMatch(/only-in-the|AGE-SECRET/);
    host.lose();

    expect(await host.bootstrap('--dry-run')).toMatchObject({ code: 0, out: expect.stringContaining('etc/token') });
    expect(existsSync(host.disk)).toBe(false);
    const { code, out, err } = await host.bootstrap('-o', 'json');
    expect(code, err).toBe(0);
    expect(JSON.parse(out)).toMatchObject({ stacks: [], request: null, flags: [], warnings: [], stateDir: host.state });
    expect(await host.readSecret()).toBe('only-in-the-vault');
    expect(['etc/windlass.yaml', 'state/archive-signing.pem', 'etc/token', 'home/sops.txt'].map(host.read)).toEqual([
      settings,
      signingKey,
      'only-in-the-new-token-file',
      'only-in-the-sops-file',
    ]);
    const modes = ['etc/secrets', 'etc/secrets/smtp', 'etc/environment'].map((path) => statSync(join(host.disk, path)));
    expect(modes.map(({ mode }) => mode & 0o777)).toEqual([0o700, 0o644, 0o600]);
    const script = '. "$0"; printf %s "$WINDLASS_SECRET_MAIL"';
    expect(host.people.sh('sh', '-c', script, join(host.disk, 'etc/environment'))).toBe(`it's "$only-in-the" variable`);
    expect((await host.bootstrap()).code).toBe(0);
  });

  it('clones the checkout around the files in its old place, but only on a terminal and if the user agrees', {
    tags: 'release-only',
  }, async () => {
    const { people } = host;
    const checkout = join(host.disk, 'fleet');
    host.write('fleet/notes/.env', 'lost');
    appendFileSync(host.config, `overlay: ${checkout}\n`);
    people.commitFile('notes/index.html', 'from git');
    people.commitFile('.git.windlass-unfinished/hooks/post-merge', 'must not become a hook');
    await host.writeKit();
    host.lose();
    expect(await host.bootstrap('--checkout', checkout)).toMatchObject(failure(3, 'only on a terminal'));
    expect((await host.bootstrap()).code).toBe(0);
    host.write('fleet/README.md', 'edited');
    host.write('fleet/notes/data/list', 'milk');
    // A service would lack --source, so none is installed on the machine that runs this test.
    const lead = (answer: string) =>
      host.cli(['bootstrap', host.kit, '--identity', host.identity, '--source', people.fleet], { tty: true, answer });
    expect(await lead('n')).toMatchObject({ code: 0, out: expect.stringContaining('windlass run --source') });
    expect(existsSync(join(checkout, '.git'))).toBe(false);

    expect(await lead('y')).toMatchObject(failure(0, 'it would lack --source'));
    expect(host.read('fleet/notes/index.html')).toBe('from git');
    expect(host.read('fleet/README.md')).toBe('edited');
    expect(host.read('fleet/notes/data/list')).toBe('milk');
    expect(existsSync(join(checkout, '.git/hooks/post-merge'))).toBe(false);
    expect(people.sh('git', '-C', checkout, 'rev-parse', '@{upstream}')).toBe(people.git('rev-parse', 'HEAD'));
    expect((await lead('')).err).not.toContain('[y/N]');
  });

  it('moves the files to other folders, and rewrites the settings', { tags: 'release-only' }, async () => {
    await host.setSecret('kept');
    await host.writeKit();
    host.lose();
    const [config, state] = [host.people.file('new/windlass.yaml'), host.people.file('new-state')];
    expect((await host.bootstrap('--config', config, '--state', state)).code).toBe(0);
    expect(existsSync(host.disk)).toBe(false);
    expect(readFileSync(config, 'utf8')).toContain(`state: ${state} # on the system disk`);
    expect(readFileSync(config, 'utf8')).toContain(`tokenFile: ${host.people.file('new/token')}`);
    expect(await host.readSecret(config)).toBe('kept');
  });

  it('changes nothing after a wrong passphrase, a damaged kit, or on a host that is in use', async () => {
    const withPassphrase = (passphrase: string, ...args: string[]) =>
      host.cli(args, { env: { WINDLASS_KIT_PASSPHRASE: passphrase } });
    expect(await host.run('recovery-kit', host.kit)).toMatchObject(failure(3, 'WINDLASS_KIT_PASSPHRASE'));
    expect(await host.run('recovery-kit', host.config)).toMatchObject(failure(3, 'already exists'));
    expect((await withPassphrase('right', 'recovery-kit', host.kit, '--config', host.config)).code).toBe(0);
    expect(await withPassphrase('wrong', 'bootstrap', host.kit)).toMatchObject(failure(1, 'KIT_KEY_WRONG'));

    await host.writeKit();
    const before = host.listFiles(host.disk);
    expect(await host.bootstrap()).toMatchObject(failure(3, 'is not empty'));
    expect(host.listFiles(host.disk)).toEqual(before);
    host.lose();
    expect(await host.cli(['bootstrap', host.kit])).toMatchObject(failure(1, '--identity'));
    const whole = readFileSync(host.kit, 'utf8');
    const lines = whole.split('\n');
    for (const damaged of ['', whole.slice(0, 900), [...lines.slice(0, 20), ...lines.slice(21)].join('\n')]) {
      writeFileSync(host.kit, damaged);
      expect(await host.bootstrap()).toMatchObject(failure(1, 'KIT_INVALID'));
    }
    expect(existsSync(host.disk)).toBe(false);

    writeFileSync(host.kit, whole);
    host.write('state/notes.txt', 'mine');
    expect(await host.bootstrap()).toMatchObject(failure(3, 'notes.txt'));
    rmSync(join(host.state, 'notes.txt'));
    host.write('etc/windlass.yaml', 'apiVersion: windlass/v1\nkind: Controller\n');
    expect(await host.bootstrap()).toMatchObject(failure(3, '--keep-settings'));
    expect(host.listFiles(host.disk)).toEqual([host.config]);

    rmSync(host.config);
    host.write('etc/token', 'rotated');
    expect(await host.bootstrap()).toMatchObject(failure(0, 'etc/token exists, and was kept'));
    expect(host.read('etc/token')).toBe('rotated');
  });

  it('ignores a backup with the signature of an archive, and passes over a damaged one', async () => {
    await host.writeKit();
    await host.setSecret('older');
    const before = host.listFiles(host.replica);
    await host.setSecret('newest');
    const [blob = ''] = host.listFiles(host.replica).filter((path) => path.includes('blobs') && !before.includes(path));
    chmodSync(blob, 0o600);
    writeFileSync(blob, 'damaged');
    await host.withDependencies(async ({ installation, archives, state }) => {
      const { id } = state.controller.selfBackup.get()!;
      const seal = { ...installation!.seal, sign: archives!.sign };
      const store = new BackupStore(installation!.openPlaces(id)[1]!, seal, id);
      await store.put({ generation: 9, madeAtMs: Date.now() }, await seal.seal('{"version":2}'), signal);
    });
    host.lose();
    expect(await host.bootstrap()).toMatchObject(failure(0, 'cannot read the backup of'));
    expect(await host.readSecret()).toBe('older');
  });

  it('lets no request count that the lost controller could have run, and keeps the outcomes', async () => {
    const { people } = host;
    await people.initTrust();
    const { fleet, ref, genesis, policy, environment } = (await import('yaml')).parse(people.read('trust/anchor.yaml'));
    appendFileSync(host.config, `trust: ${JSON.stringify({ anchor: { fleet, ref, genesis, policy, environment } })}\n`);
    expect(await host.run('trust', 'accept', people.git('rev-parse', 'HEAD'))).toMatchObject({ code: 0 });
    await host.writeKit();
    const submit = async (id: string): Promise<void> => {
      await people.runAs('anna', 'request', 'purge', 'shop', '--volumes', id, '--reason', 'a test', '--id', id);
      for (const name of ['bert', 'cleo'] as const) await people.runAs(name, 'approve', id);
    };
    const readState = async (id: string) =>
      JSON.parse((await host.run('requests', id, '-o', 'json')).out).evaluation.state;
    await sleep(1_000 - (Date.now() % 1_000));
    await submit('earlier');
    expect(await readState('earlier')).toBe('ready');
    await host.withDependencies(async (deps) => {
      deps.trust?.ledger?.inheritOutcome({ ...createRequestSnapshot('in-ledger', null, 1), state: 'failed' });
      // The backup of an earlier release has only the events.
      publishEvent(deps, {
        stack: 'shop',
        level: 'info',
        reason: 'Request',
        message: 'earlier succeeded: done',
        revision: '',
      });
    });
    await host.setSecret('causes a backup');
    host.lose();
    expect((await host.bootstrap()).code).toBe(0);
    await submit('later');
    expect(await readState('earlier')).not.toBe('ready');
    expect(await readState('later')).toBe('ready');
    expect(JSON.parse((await host.run('requests', '-o', 'json')).out)).toMatchObject([
      { id: 'earlier', snapshot: { state: 'succeeded' } },
      { id: 'in-ledger', snapshot: { state: 'failed' } },
      { id: 'later', snapshot: null },
    ]);
    expect((await host.run('requests', 'earlier')).out).not.toContain('predates-ledger');
  });

  it('can be run again after kill -9 at any write, and keeps other commands out until then', {
    tags: 'release-too',
    timeout: 600_000,
  }, async () => {
    await host.setSecret('kept');
    await host.writeKit();
    const preload = ['--import', join(import.meta.dirname, 'kill-at-sync.mjs')];
    let kills = 0;
    for (let sync = 1; ; sync += bySuite({ ci: 4, release: 2 })) {
      host.lose();
      const env = { ...host.people.env, KILL_AT_SYNC: String(sync) };
      const args = [...preload, PROGRAM, 'bootstrap', host.kit, '--identity', host.identity];
      if (spawnSync(process.execPath, args, { env }).signal !== 'SIGKILL') break;
      kills++;
      const other = await host.cli(['vault', 'get', 'key', '--scope', 'fleet', '--reveal', '--state', host.state]);
      expect(other.out.trim() || other.err).toMatch(/^kept$|BOOTSTRAP_UNFINISHED/);
      expect(await host.bootstrap(), `sync ${sync}`).toMatchObject({ code: 0 });
      expect([await host.readSecret(), host.read('etc/token')]).toEqual(['kept', 'only-in-the-token-file']);
    }
    expect(kills).toBeGreaterThan(bySuite({ ci: 2, release: 4 }));
  });
});

describe("the controller's backups", { timeout: 120_000 }, () => {
  it('are bounded, invisible to the catalog, and out of reach of a new controller with the same keys', async () => {
    await host.writeKit();
    for (let count = 0; count < 17; count++) await host.setSecret(`value ${count}`);
    expect(listBackups().length).toBeLessThanOrEqual(15);
    expect(host.listFiles(host.replica)).toHaveLength(3 * listBackups().length);
    expect((await host.run('backups', 'list', '--store', 'offsite', '-o', 'json')).out.trim()).toBe('[]');

    const before = host.listFiles(host.replica);
    for (const name of ['windlass.db', 'vault.db']) rmSync(join(host.state, name));
    await host.cli(['recovery-kit', host.people.file('second.age'), '--config', host.config], {
      env: { WINDLASS_KIT_PASSPHRASE: 'another' },
    });
    await host.setSecret('of the empty controller');
    expect(host.listFiles(host.replica)).toEqual(expect.arrayContaining(before));
    host.lose();
    await host.bootstrap();
    expect(await host.readSecret()).toBe('value 16');
  });

  it('are read by a check, which adds a new one beside one that reads wrong', async () => {
    await host.writeKit();
    const before = host.listFiles(host.replica);
    await host.setSecret('newest');
    const [blob = ''] = host.listFiles(host.replica).filter((path) => path.includes('blobs') && !before.includes(path));
    chmodSync(blob, 0o600);
    writeFileSync(blob, 'damaged');
    expect(await host.run('backups', 'check')).toMatchObject(failure(0, 'own backup'));
    expect(existsSync(blob)).toBe(true);
    host.lose();
    await host.bootstrap();
    expect(await host.readSecret()).toBe('newest');
  });

  it('keep a file that cannot be read, and are not made without the settings', async () => {
    await host.writeKit();
    rmSync(join(host.disk, 'etc/token'));
    await host.setSecret('saved');
    expect(await readChecks()).toContainEqual(expect.objectContaining({ says: expect.stringContaining('etc/token') }));
    await host.withDependencies(async ({ installation, state }) => {
      const { id } = state.controller.selfBackup.get()!;
      const store = new BackupStore(installation!.openPlaces(id)[1]!, installation!.seal, id);
      const { backup } = await findNewestBackup([store], signal);
      expect(backup.files.map(({ path }) => path)).toContain(join(host.disk, 'etc/token'));
    });
    const before = listBackups();
    await host.cli(['vault', 'set', 'key', '--scope', 'fleet', '--state', host.state], { input: 'unsaved' });
    expect(listBackups()).toEqual(before);
    expect(host.warnings).toEqual([expect.stringContaining('lacks this change')]);
  });

  it('answer a probe, and stop the controller once it has a successor', async () => {
    await host.writeKit();
    await host.withDependencies(async (deps) => {
      const { id } = deps.state.controller.selfBackup.get()!;
      const stores = [new BackupStore(deps.installation!.openPlaces(id)[1]!, deps.installation!.seal, id)];
      let aheadMs = 0;
      const createClock = (wait: (ms: number) => Promise<unknown>, nowMs: () => number) => ({
        nowMs,
        sleep: async (ms: number) => void (await wait(ms)),
        random: Math.random,
        id: () => '',
      });
      const clock = createClock(sleep, () => Date.now() + aheadMs);
      const scope = { deps: { ...deps, clock }, stop: signal, reporter: { log() {}, logEvent() {} } };
      const schedule = new SelfBackupSchedule(scope as unknown as ControllerScope, 5_000);
      const tick = async (): Promise<void> => {
        aheadMs += 5_000;
        await Promise.all((await schedule.listDue()).map(({ run }) => run()));
        await sleep(20);
      };
      const found = await until(
        () => tick().then(() => findNewestBackup(stores, signal)),
        ({ backup }) => backup.running !== null,
      );
      const options = { signal, note() {}, isRunningHere: () => null };

      let waitedMs = 0;
      const hurried = createClock(
        async (ms) => (waitedMs += ms),
        () => found.entry.madeAtMs + waitedMs,
      );
      expect(await assertControllerGone(stores, found, { ...options, clock: hurried })).toBe(found);
      expect(waitedMs).toBe(20_000);

      const patient = createClock(tick, () => found.entry.madeAtMs);
      await expect(assertControllerGone(stores, found, { ...options, clock: patient })).rejects.toMatchObject({
        code: 'CONTROLLER_ALIVE',
      });
      expect((await stores[0]!.list()).filter(({ blob }) => blob === null)).toEqual([]);

      const successor = ['--config', host.people.file('new/windlass.yaml'), '--state', host.people.file('new-state')];
      expect(await host.bootstrap(...successor)).toMatchObject(failure(6, 'CONTROLLER_ALIVE'));
      expect((await host.bootstrap(...successor, '--force')).code).toBe(0);
      await until(tick, () => schedule.replaced.aborted);
      await schedule.finish(false);
    });
    rmSync(host.replica, { recursive: true });
    expect(await host.run('run', '--once')).toMatchObject(failure(6, 'CONTROLLER_REPLACED'));
  });
});

it('doctor reports a missing or outdated kit, and backups that stay on the host', {
  tags: 'release-only',
  timeout: 60_000,
}, async () => {
  const warning = (check: string, text: string) => ({
    check,
    ok: true,
    warning: true,
    says: expect.stringContaining(text),
  });
  expect(await readChecks()).toMatchObject([
    warning('kit', 'no recovery kit'),
    warning('recovery', 'leaves this host'),
  ]);
  await host.writeKit();
  await host.setSecret('changes no kit');
  appendFileSync(host.config, '# nor does a comment\n');
  expect((await readChecks())[0]).not.toHaveProperty('warning');
  host.write('etc/token', 'rotated');
  appendFileSync(host.config, 'reconcile: { interval: 7m }\n');
  expect((await readChecks())[0]).toMatchObject(warning('kit', `out of date: windlass.yaml, ${host.disk}/etc/token`));
  await host.writeKit();
  expect((await readChecks()).filter(({ warning }) => warning)).toHaveLength(1);
  rmSync(host.replica, { recursive: true });
  expect((await readChecks()).at(-1)).toMatchObject({ check: 'recovery', ok: false });
});

it('backs the controller up with a new age key, and a new kit restores it', { timeout: 120_000 }, async () => {
  vi.stubEnv('WINDLASS_SECRET_MAIL', 'only-in-the-variable');
  await host.writeKit();
  const key = await generateAgeIdentity();
  for (const suffix of ['', '-wal', '-shm']) rmSync(join(host.state, `vault.db${suffix}`), { force: true });
  host.write('state/age.key', `${key}\n`);
  await host.writeKit();
  vi.stubEnv('WINDLASS_SECRET_MAIL', '');
  host.lose();

  expect(await host.bootstrap()).toMatchObject({ code: 0 });
  expect(host.read('state/age.key')).toContain(key);
  expect(host.read('etc/environment')).toContain('only-in-the-variable');
});
