// A protected stack with a main store and perhaps an encrypted SFTP replica. Each night is one `windlass run --once`.
import { spawn } from 'node:child_process';
import { hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { stringify } from 'yaml';
import { findServerProgram, type Sshd, startSshd } from '../../servers.ts';
import type { Choices } from '../model/choices.ts';
import { Engine } from '../system/engine.ts';
import { Repository } from '../system/repository.ts';
import { readEnvironment, run, tryRun } from '../system/run.ts';
import { SLOWDOWN } from '../system/slowdown.ts';
import { COMMAND } from '../system/windlass.ts';
import { Disk, listFiles } from './disk.ts';

export const STORES = ['main', 'offsite'] as const;
export type StoreName = (typeof this.stores)[number];

export interface StoreSetup {
  readonly format: 'restic' | 'tar';
  readonly hasReplica: boolean;
}

export interface ListedArchive {
  readonly kind: string;
  readonly id: string;
  readonly damagedAtMs: number | null;
  /** Set if only that replica has the archive. */
  readonly store?: string;
  readonly replicas: readonly string[];
}

const DAY_MS = 86_400_000;
const PHOTOS = ['a', 'b', 'c', 'd'].map((name) => `${name}.jpg`);
const PHOTO_BYTES = 400_000;

export const selectStore = (store: StoreName): string[] => (store === 'main' ? [] : ['--store', store]);
export const isGood = ({ kind, damagedAtMs }: ListedArchive): boolean => kind === 'archive' && damagedAtMs === null;

/** Returns a text that is equal for two folders only if they have the same files. */
export const describeContent = (folder: string): string =>
  listFiles(folder)
    .map((file) => `${file} ${hash('sha256', readFileSync(join(folder, file)))}`)
    .join('\n');

export class StoreWorld {
  readonly setup: StoreSetup;
  readonly stores: readonly StoreName[];
  readonly folder = mkdtempSync(join(tmpdir(), 'wlt-store-'));
  readonly stack = `wls${randomBytes(4).toString('hex')}`;
  readonly disks = { main: new Disk(join(this.folder, 'main')), offsite: new Disk(join(this.folder, 'offsite')) };
  readonly log = join(this.folder, 'controller.log');
  /** What the volume held when each archive was made, in the order of the backups. */
  readonly contents = new Map<string, string>();
  /** The age key of the operator, with which the judge opens the replica. */
  recoveryKey = '';
  day = 0;
  /** By how many days the controller's clock is wrong. */
  clockError = 0;
  /** The history starts at noon, when none of the schedules of `protect` is due. */
  readonly #toNoonMs = 1.5 * DAY_MS - (Date.now() % DAY_MS);
  readonly #engine = new Engine();
  #sshd: Sshd | undefined;
  #volume = '';

  constructor(setup: StoreSetup) {
    this.setup = setup;
    this.stores = setup.hasReplica ? STORES : ['main'];
  }

  /** Without `keep`, the stack gets the retention of `protect`, and the replica that of `setup`. */
  async start(keep: object | undefined): Promise<void> {
    chmodSync(this.folder, 0o755);
    for (const store of this.stores) await this.disks[store].mount();
    const repository = new Repository(join(this.folder, 'fleet'), this.stack);
    await repository.create(join(this.folder, 'signing-key'));
    await this.#configure(repository, keep ?? { last: 3, daily: 7, weekly: 4, monthly: 6 });
    const app = { image: 'windlass-test/busybox:1', init: true, command: 'sleep 99999', volumes: ['data:/data'] };
    const backup = this.setup.format === 'tar' ? { keep, restic: [] } : keep && { keep };
    const files = {
      'compose.yaml': stringify({ services: { app: { ...app, network_mode: 'none' } }, volumes: { data: {} } }),
      'stack.yaml': stringify({ apiVersion: 'windlass/v1', kind: 'Stack', backup }),
    };
    await repository.commit(files, 'Add the photos');
    await this.command('apply', '--yes');
    this.#volume = (await this.#engine.get(`/volumes/${this.stack}_data`)).Mountpoint;
    for (const name of ['never-changes.jpg', ...PHOTOS]) this.#writePhoto(name);
    await this.command('protect', '--yes');
    await repository.git('add', '--all');
    await repository.git('commit', '-q', '-m', 'Protect the data');
    await this.runController();
  }

  async #configure(repository: Repository, keep: object): Promise<void> {
    this.#sshd = await startSshd(findServerProgram('sshd').path);
    const { username, port, clientKey, hostKey } = this.#sshd;
    const sshKeyFile = join(this.folder, 'sftp-key');
    writeFileSync(sshKeyFile, clientKey, { mode: 0o600 });
    this.recoveryKey = await generateX25519Identity();
    const replica = {
      name: 'offsite',
      kind: 'sftp',
      url: `sftp://${username}@127.0.0.1:${port}${this.disks.offsite.store}`,
      sshKeyFile,
      hostKey: `SHA256:${hash('sha256', hostKey, 'base64').replace(/=$/, '')}`,
      encrypt: true,
      keep,
    };
    const recipients = [await identityToRecipient(this.recoveryKey)];
    const config = {
      apiVersion: 'windlass/v1',
      kind: 'Controller',
      state: join(this.folder, 'state'),
      sources: [{ url: repository.path, ref: 'main' }],
      reconcile: { settle: '1s' },
      archives: { directory: this.disks.main.store, recipients, replicas: this.setup.hasReplica ? [replica] : [] },
    };
    writeFileSync(join(this.folder, 'windlass.yaml'), stringify(config));
  }

  /** Lets some days pass, in which the application replaces a photo, and a cover that only one archive will have. */
  passTime(choices: Choices): void {
    this.day += choices.pick([1, 2, 3]);
    this.#writePhoto(choices.pick(PHOTOS));
    this.#writePhoto('cover.jpg');
    writeFileSync(join(this.#volume, 'day'), String(this.day));
  }

  #writePhoto(name: string): void {
    writeFileSync(join(this.#volume, name), randomBytes(PHOTO_BYTES));
  }

  get #clock() {
    return {
      TZ: 'UTC',
      NODE_OPTIONS: `--require ${JSON.stringify(join(import.meta.dirname, 'shifted-clock.cjs'))}`,
      CLOCK_SHIFT_MS: String(this.#toNoonMs + (this.day + this.clockError) * DAY_MS),
    };
  }

  command(...args: readonly string[]): Promise<string> {
    const command = [...COMMAND, ...args, '--config', join(this.folder, 'windlass.yaml')];
    return run(command, join(this.folder, 'fleet'), this.#clock);
  }

  tryCommand(...args: readonly string[]): ReturnType<typeof tryRun> {
    return tryRun([...COMMAND, ...args], this.folder, this.#clock);
  }

  async listArchives(store: StoreName): Promise<ListedArchive[]> {
    if (!this.stores.includes(store)) return [];
    // The command also exits with 1 if it lists a damaged archive.
    const { out, err } = await this.tryCommand('backups', 'list', ...selectStore(store), '-o', 'json');
    if (!out.startsWith('[')) throw new Error(`the archives of ${store} cannot be listed: ${out}${err}`);
    const listed: ListedArchive[] = JSON.parse(out);
    return listed.filter((archive) => (archive.store ?? store) === store);
  }

  /** Lets the controller do all that is due, or kills it as soon as `shouldKill` says so. Returns whether it was killed. */
  async runController(shouldKill = () => false): Promise<boolean> {
    appendFileSync(this.log, `--- day ${this.day}\n`);
    const controller = spawn('setpriv', ['--pdeathsig', 'KILL', ...COMMAND, 'run', '--once'], {
      cwd: this.folder,
      env: { ...readEnvironment(), ...this.#clock },
      stdio: ['ignore', 'pipe', 'pipe'],
      signal: AbortSignal.timeout(600_000 * SLOWDOWN),
      killSignal: 'SIGKILL',
    });
    for (const output of [controller.stdout, controller.stderr])
      output.on('data', (chunk) => appendFileSync(this.log, chunk));
    const watch = setInterval(() => shouldKill() && controller.kill('SIGKILL'), 20);
    const [, signal] = await once(controller, 'close').finally(() => clearInterval(watch));
    for (const file of listFiles(join(this.disks.main.store, 'manifests'))) {
      const id = /^(\w{64})\.json$/.exec(file)?.[1];
      if (id && !this.contents.has(id)) this.contents.set(id, describeContent(this.#volume));
    }
    return signal === 'SIGKILL';
  }

  async close(keepsFiles: boolean): Promise<void> {
    await this.#sshd?.stop();
    if (keepsFiles) return;
    await this.#engine.removeAll(this.stack);
    for (const store of this.stores) await this.disks[store].unmount();
    rmSync(this.folder, { recursive: true, force: true });
  }
}
