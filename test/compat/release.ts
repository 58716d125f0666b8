// Access to what the releases stored and printed. See the README of each fixtures/release-* folder.
import { execFile, execFileSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { promisify } from 'node:util';
import { parse, stringify } from 'yaml';
import { SftpDouble, USER } from '../adapters/archive/sftp/sftp-double.ts';
import { PROGRAM } from '../program.ts';
import { startReceiver } from './receiver.ts';

export class Release {
  readonly name: string;

  constructor(name: string) {
    this.name = name;
  }

  pathOf(file: string): string {
    return resolve(import.meta.dirname, `../../fixtures/release-${this.name}`, file);
  }

  readJson(file: string) {
    return JSON.parse(readFileSync(this.pathOf(file), 'utf8'));
  }

  readGolden(name: string) {
    return this.readJson(`goldens/${name}.json`);
  }

  listGoldens(): string[] {
    return readdirSync(this.pathOf('goldens')).map((file) => basename(file, '.json'));
  }

  /** Tests set the clock back to this time, because requests and queued notifications expire. */
  get recordedAtMs(): number {
    return this.readGolden('plan').atMs;
  }
}

export const FIRST_RELEASE = new Release('0.1.0');
export const SECOND_RELEASE = new Release('1b478c4c');
export const THIRD_RELEASE = new Release('3e1ec3ae');
export const FOURTH_RELEASE = new Release('8752a3cb');
export const FIFTH_RELEASE = new Release('4423572d');
export const SIXTH_RELEASE = new Release('8e99bf17');
export const SEVENTH_RELEASE = new Release('3eabdf82');
export const EIGHTH_RELEASE = new Release('ce2b481b');
export const NINTH_RELEASE = new Release('2d889ea9');
/** These have an overlay, an encrypted replica and the API. */
export const LATER_RELEASES = [
  SECOND_RELEASE,
  THIRD_RELEASE,
  FOURTH_RELEASE,
  FIFTH_RELEASE,
  SIXTH_RELEASE,
  SEVENTH_RELEASE,
  EIGHTH_RELEASE,
  NINTH_RELEASE,
];
export const RELEASES = [FIRST_RELEASE, ...LATER_RELEASES];
/** The state stores absolute paths, so a fixed neutral folder keeps the recording free of local details. */
export const RECORDED_FOLDER = '/tmp/windlass-pin';
export const KIT_PASSPHRASE = 'the passphrase of the pinned kit';
/** These goldens need Compose or an engine, so test/e2e compares them. */
export const ENGINE_GOLDENS = ['validate', 'plan', 'request-by-hand'];

const extract = (archive: string, folder: string) =>
  execFileSync('tar', ['--no-same-owner', '-xzf', archive, '-C', folder]);

/** A temporary copy of a release's windlass.yaml, repository and state directory. */
export class Installation {
  readonly folder = realpathSync(mkdtempSync(join(tmpdir(), 'wlt-release-')));
  readonly #release: Release;
  readonly #cleanup = new AsyncDisposableStack();
  #server: SftpDouble | null = null;
  /** The notifications that the installation's webhook has received. */
  messages: readonly Record<string, unknown>[] = [];

  private constructor(release: Release) {
    this.#release = release;
    this.#cleanup.defer(() => rmSync(this.folder, { recursive: true, force: true }));
  }

  static async unpack(release: Release): Promise<Installation> {
    const installation = new Installation(release);
    const git = (...args: string[]) => execFileSync('git', args, { cwd: installation.folder });
    extract(release.pathOf('state.tar.gz'), installation.folder);
    cpSync(release.pathOf('windlass.yaml'), installation.pathOf('windlass.yaml'));
    git('clone', '-q', '-b', 'main', release.pathOf('fleet.bundle'), 'fleet');
    git('-C', 'fleet', 'fetch', '-q', 'origin', 'refs/windlass/*:refs/windlass/*');
    git('clone', '-q', 'fleet', 'clone');
    if (existsSync(release.pathOf('encrypted-store.tar.gz'))) await installation.#replaceServers();
    return installation;
  }

  /** Unpacks the release's second controller, whose main store is encrypted and whose replica `disk` is a plain folder. */
  static async unpackWithEncryptedMainStore(release: Release): Promise<Installation> {
    const installation = new Installation(release);
    const server = installation.#cleanup.adopt(await SftpDouble.start(), (started) => started.stop());
    extract(release.pathOf('encrypted-main-store.tar.gz'), installation.folder);
    renameSync(installation.pathOf('main'), server.pathOf('main'));
    writeFileSync(installation.pathOf('store-key'), server.clientKey, { mode: 0o600 });
    const config = parse(readFileSync(installation.pathOf('windlass.yaml'), 'utf8'));
    config.archives.url = `sftp://${USER}@127.0.0.1:${server.port}/main`;
    config.archives.hostKey = server.fingerprint;
    config.archives.replicas[0].directory = installation.pathOf('disk');
    writeFileSync(installation.pathOf('windlass.yaml'), stringify(config));
    installation.#server = server;
    return installation;
  }

  /** The recorded ports are gone. This serves the replica and the webhook anew, and leaves the node unreachable. */
  async #replaceServers(): Promise<void> {
    const replica = this.#cleanup.adopt(await SftpDouble.start(), (server) => server.stop());
    const receiver = this.#cleanup.adopt(await startReceiver(), ({ stop }) => void stop());
    this.#server = replica;
    this.messages = receiver.messages;
    extract(this.#release.pathOf('encrypted-store.tar.gz'), replica.pathOf(''));
    writeFileSync(this.pathOf('replica-key'), replica.clientKey, { mode: 0o600 });
    const config = parse(readFileSync(this.pathOf('windlass.yaml'), 'utf8'));
    config.archives.replicas[0].url = `sftp://${USER}@127.0.0.1:${replica.port}/store`;
    config.archives.replicas[0].hostKey = replica.fingerprint;
    // A test that opens the installation in its own process has another working directory.
    config.archives.replicas[0].sshKeyFile = this.pathOf('replica-key');
    config.api.tokenFile = this.pathOf('api-token');
    if (config.api.oidc) config.api.oidc.clientSecretFile = this.pathOf('client-secret');
    if (config.archives.restic)
      Object.assign(config.archives.restic, {
        repository: this.pathOf('restic'),
        passwordFile: this.pathOf('restic-password'),
      });
    config.sources[0].url = this.pathOf('fleet');
    Object.assign(config, { state: this.pathOf('state'), overlay: this.pathOf('overlay') });
    if (config.secrets) config.secrets.directory = this.pathOf('secrets');
    config.notify[0].url = receiver.url;
    if (config.nodes) config.nodes.attic = { host: `unix://${this.pathOf('no-attic.sock')}` };
    writeFileSync(this.pathOf('windlass.yaml'), stringify(config));
    this.#moveStores({ main: this.pathOf('state/archives'), 'replica:offsite': config.archives.replicas[0].url });
  }

  /**
   * Since the seventh release, the state says where each store is, and a store elsewhere counts as another one. An upgrade
   * moves no store, so this gives the records the present locations.
   */
  #moveStores(locations: Readonly<Record<string, string>>): void {
    if (RELEASES.indexOf(this.#release) < RELEASES.indexOf(SEVENTH_RELEASE)) return;
    using database = new DatabaseSync(this.pathOf('state/windlass.db'));
    const find = database.prepare("SELECT body ->> 'location' AS former FROM named_values WHERE key = ?");
    const move = database.prepare(`UPDATE named_values
      SET key = replace(key, :former, :present), body = replace(body, :former, :present) WHERE key LIKE 'store-%'`);
    for (const [store, present] of Object.entries(locations))
      move.run({ ...find.get(`store-place/${store}`), present });
  }

  pathOf(file: string): string {
    return join(this.folder, file);
  }

  /** Returns where the installation's SFTP server keeps `file`. */
  pathOnServer(file: string): string {
    if (!this.#server) throw new Error(`release ${this.#release.name} has no SFTP store`);
    return this.#server.pathOf(file);
  }

  /** Runs the current program at the time of the recording. */
  async run(args: readonly string[], cwd = '.'): Promise<string> {
    const offsetMs = this.#release.recordedAtMs - Date.now();
    const clock = `data:text/javascript,const now = Date.now; Date.now = () => now() + ${offsetMs};`;
    const { stdout } = await promisify(execFile)(process.execPath, ['--import', clock, PROGRAM, ...args], {
      cwd: this.pathOf(cwd),
    });
    return stdout.trim();
  }

  /** Like `run`, but in this process. It sets the working directory and the clock, so calls must not overlap. */
  async call(args: readonly string[], cwd = '.'): Promise<string> {
    const { runAsInShell } = await import('../e2e/in-process.ts');
    const { now } = Date;
    const offsetMs = this.#release.recordedAtMs - now();
    Date.now = () => now() + offsetMs;
    try {
      const { code, out, err } = await runAsInShell(args, this.pathOf(cwd));
      if (code !== 0)
        throw Object.assign(new Error(`${args.join(' ')} failed: ${err}`), { code, stdout: out, stderr: err });
      return out.trim();
    } finally {
      Date.now = now;
    }
  }

  async callJson(args: readonly string[], cwd = '.') {
    return JSON.parse(await this.call([...args, '-o', 'json'], cwd));
  }

  async runJson(args: readonly string[], cwd = '.') {
    return JSON.parse(await this.run([...args, '-o', 'json'], cwd));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#cleanup.disposeAsync();
  }
}
