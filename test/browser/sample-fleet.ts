// A real controller with `--listen` on a small fleet that has something for every page of the dashboard.
// Everything about it is in one folder, so another process can attach to a sample that already runs.
import { execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { parse, stringify } from 'yaml';
import { docker, until } from '../e2e/fleet.ts';
import { PROGRAM, warmStart } from '../program.ts';
import { createSampleFiles, type Files, STACKS, type StackNames } from './sample-files.ts';

const execute = promisify(execFile);
const SIGNERS = ['anna', 'bert', 'cleo'] as const;
type Signer = (typeof SIGNERS)[number];

/** Is part of commit subjects, log lines, a diff and reasons. A page that renders it as HTML gets a `[data-injected]`. */
export const MARKUP = '<img src=x data-injected onerror=alert(1)>';

/** The IDs of the sample's requests. */
export const REQUESTS = { waiting: 'restore-orders', succeeded: 'restore-uploads' } as const;

interface SampleFacts {
  readonly port: number;
  readonly names: StackNames;
  readonly markup: string;
}

export class SampleFleet {
  readonly folder: string;
  readonly url: string;
  /**
   * `proxy`, `db` and `shop` are Ready, and `shop` depends on the other two and has run its hooks. `billing` fails in a
   * hook. `wiki` is suspended with a pending change. `mailer` is Ready, and is the stack that tests may change.
   */
  readonly names: StackNames;
  readonly tokens: { readonly operator: string; readonly readOnly: string };
  readonly #facts: SampleFacts;

  /** Attaches to the sample in `folder`. */
  constructor(folder: string) {
    this.folder = folder;
    this.#facts = JSON.parse(this.#read('sample.json')) as SampleFacts;
    this.names = this.#facts.names;
    this.url = `http://127.0.0.1:${this.#facts.port}`;
    this.tokens = { operator: this.#read('operator-token'), readOnly: this.#read('read-only-token') };
  }

  /** Creates the folder. `populate` then starts the controller and deploys the fleet. */
  static async create(prefix: string, markup = MARKUP): Promise<SampleFleet> {
    const names = Object.fromEntries(STACKS.map((role) => [role, prefix + role])) as StackNames;
    // The sample would take over such a project, and later remove it with its data.
    const format = ['--format', `{{.Label "${PROJECT_LABEL}"}}`];
    const existing = `${docker('ps', '-a', ...format)}\n${docker('volume', 'ls', ...format)}`.split('\n');
    const taken = Object.values(names).find((name) => existing.includes(name));
    if (taken) throw new Error(`the engine already has a Compose project named ${taken}`);
    const folder = mkdtempSync(join(tmpdir(), 'wlt-sample-'));
    const facts: SampleFacts = { port: await findFreePort(), names, markup };
    writeFileSync(join(folder, 'sample.json'), JSON.stringify(facts));
    for (const file of ['operator-token', 'read-only-token'])
      writeFileSync(join(folder, file), randomBytes(24).toString('hex'), { mode: 0o600 });
    return new SampleFleet(folder);
  }

  async populate(): Promise<void> {
    const { names, markup } = this.#facts;
    await this.#createRepository();
    docker('volume', 'create', '--label', `${SAMPLE_LABEL}=${this.folder}`, `${names.wiki}-media`);
    await this.startController();
    await this.#waitForLog(...STACKS.map((role) => ` ${names[role]}: Deployed`));

    const write = (container: string, file: string): string =>
      docker('exec', container, 'sh', '-c', `head -c 300000 /dev/urandom > ${file}`);
    write(`${names.db}-db-1`, '/data/orders');
    write(`${names.shop}-web-1`, '/uploads/logo.png');
    const [uploads] = await Promise.all([
      this.windlass('backup', names.shop),
      this.windlass('backup', names.db).then(() => this.windlass('backups', 'drill', names.db)),
      // Its external volume is in no backup, so the archive is partial.
      this.#expectFailure('backup', names.wiki),
      this.#expectFailure('backup', names.billing),
    ]);
    write(`${names.db}-db-1`, '/data/customers');
    const orders = await this.windlass('backup', names.db);
    await this.windlass('backups', 'replicate');
    await this.windlass('suspend', names.wiki, '--reason', `Editors are moving pages ${markup}`.trim());

    await this.#requestRestore(REQUESTS.succeeded, names.shop, uploads, 'The product images were deleted');
    await this.#runInClone('cleo', 'approve', REQUESTS.succeeded, '--yes', '--push');
    await this.#waitForLog(`request ${REQUESTS.succeeded} succeeded`);
    await this.#requestRestore(REQUESTS.waiting, names.db, orders, `An import overwrote the orders ${markup}`.trim());

    await this.push(createSampleFiles(names, 2, markup), `Release 2.4 with the new checkout ${markup}`.trim());
    await this.windlass('wait', names.shop, '--for', 'Ready', '--revision', 'head', '--timeout', '120s');
    await this.#waitForLog(` ${names.billing}: HookFailed`);
  }

  /** Runs the CLI on the controller's state and returns its standard output. Rejects unless it exits with 0. */
  async windlass(...args: string[]): Promise<string> {
    for (let attempt = 1; ; attempt++)
      try {
        return await this.#run(this.folder, process.execPath, PROGRAM, ...args);
      } catch (error) {
        // The controller works on the same stacks, and may have one locked for a moment.
        if (attempt === 10 || !String(error).includes('LOCK_HELD')) throw error;
      }
  }

  /** Commits and pushes files. Paths are relative to the repository's root. */
  async push(files: Files, subject: string): Promise<void> {
    await this.#git('pull', '-q', '--no-rebase', 'origin', 'main');
    await this.#commit(files, subject);
    await this.#git('push', '-q', 'origin', 'main');
  }

  /** Starts the controller, which serves dist/dashboard. It outlives this process until it is stopped. */
  async startController(): Promise<void> {
    const log = openSync(this.#path('controller.log'), 'a');
    const args = [PROGRAM, 'run', '--settle', '500ms', '--listen', `127.0.0.1:${this.#facts.port}`];
    const child = spawn(process.execPath, args, { cwd: this.folder, detached: true, stdio: ['ignore', log, log] });
    closeSync(log);
    child.unref();
    writeFileSync(this.#path('controller.pid'), String(child.pid));
    await until(
      async () => {
        if (child.exitCode !== null) throw new Error(`the controller exited:\n${this.#read('controller.log')}`);
        return (await fetch(`${this.url}/readyz`).catch(() => null))?.ok;
      },
      (isReady) => isReady === true,
    );
  }

  /** Restarts the controller with more settings. Those in `api` are added to the tokens. */
  async restartWith({ api, ...more }: { readonly api: object; readonly notify: readonly object[] }): Promise<void> {
    const settings = parse(this.#read('windlass.yaml'));
    await this.stopController();
    writeFileSync(this.#path('windlass.yaml'), stringify({ ...settings, ...more, api: { ...settings.api, ...api } }));
    await this.startController();
  }

  /** Runs `work` while the controller keeps its connections open and answers nothing. */
  async whileFrozen(work: () => Promise<void>): Promise<void> {
    const pid = Number(this.#read('controller.pid'));
    process.kill(pid, 'SIGSTOP');
    try {
      await work();
    } finally {
      process.kill(pid, 'SIGCONT');
    }
  }

  readLog(): string {
    return this.#read('controller.log');
  }

  async stopController(): Promise<void> {
    if (!existsSync(this.#path('controller.pid'))) return;
    const pid = Number(this.#read('controller.pid'));
    if (isRunning(pid)) process.kill(pid, 'SIGTERM');
    await until(
      () => isRunning(pid),
      (running) => !running,
    );
    rmSync(this.#path('controller.pid'));
  }

  /** Stops the controller, and removes the folder and the projects that were deployed from it. */
  async dispose(): Promise<void> {
    await this.stopController();
    const format = `{{.Label "${PROJECT_LABEL}"}} {{.Label "${PROJECT_LABEL}.working_dir"}}`;
    const rows = docker('ps', '-a', '--filter', `label=${PROJECT_LABEL}`, '--format', format).split('\n');
    const projects = new Set(rows.filter((row) => row.includes(` ${this.folder}/`)).map((row) => row.split(' ')[0]));
    removeLabelled([...[...projects].map((name) => `${PROJECT_LABEL}=${name}`), `${SAMPLE_LABEL}=${this.folder}`]);
    rmSync(this.folder, { recursive: true, force: true });
  }

  async #createRepository(): Promise<void> {
    const bare = this.#path('fleet.git');
    await this.#run(this.folder, 'git', 'init', '-q', '--bare', '-b', 'main', bare);
    await this.#run(this.folder, 'git', 'init', '-q', '-b', 'main', 'clone');
    await this.#git('remote', 'add', 'origin', bare);
    const identity = '[user]\nname = Sample\nemail = sample@example.org\n[gpg]\nformat = ssh\n';
    writeFileSync(this.#path('.gitconfig'), identity);
    for (const name of SIGNERS)
      await this.#run(this.folder, 'ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-C', name, '-f', name);
    await this.#commit(createSampleFiles(this.names, 1, this.#facts.markup), 'Add the stacks');
    const admins = SIGNERS.flatMap((name) => ['--admin', `${name}=${this.#path(`${name}.pub`)}`]);
    const anchor = await this.#runInClone('anna', 'trust', 'init', ...admins, '--threshold', '2');
    await this.#git('push', '-q', 'origin', 'main');
    const settings = {
      apiVersion: 'windlass/v1',
      kind: 'Controller',
      state: this.#path('state'),
      sources: [{ url: bare, poll: '2s' }],
      archives: { replicas: [{ name: 'nas', kind: 'dir', directory: this.#path('nas') }] },
      api: { tokenFile: this.#path('operator-token'), readOnlyTokenFile: this.#path('read-only-token') },
    };
    const lines = Object.entries(settings).map(([key, value]) => `${key}: ${JSON.stringify(value)}`);
    writeFileSync(this.#path('windlass.yaml'), `${lines.join('\n')}\n${anchor}\n`);
    mkdirSync(this.#path('nas'));
  }

  /** Anna requests and Bert approves, which leaves one approval missing. */
  async #requestRestore(id: string, stack: string, archive: string, reason: string): Promise<void> {
    const flags = ['--archive', archive, '--reason', reason, '--id', id, '--yes', '--push'];
    await this.#runInClone('anna', 'request', 'restore', stack, ...flags);
    await this.#runInClone('bert', 'approve', id, '--yes', '--push');
  }

  async #commit(files: Files, subject: string): Promise<void> {
    for (const [file, text] of Object.entries(files)) {
      mkdirSync(dirname(this.#path('clone', file)), { recursive: true });
      writeFileSync(this.#path('clone', file), text);
    }
    await this.#git('add', '--all');
    await this.#git('commit', '-q', '--allow-empty', '-m', subject);
  }

  async #runInClone(signer: Signer, ...args: string[]): Promise<string> {
    await this.#git('config', 'user.signingkey', this.#path(`${signer}.pub`));
    return this.#run(this.#path('clone'), process.execPath, PROGRAM, ...args);
  }

  async #expectFailure(...args: string[]): Promise<void> {
    const hasFailed = await this.windlass(...args).then(
      () => false,
      () => true,
    );
    if (!hasFailed) throw new Error(`windlass ${args.join(' ')} should have failed`);
  }

  async #waitForLog(...texts: string[]): Promise<void> {
    await until(
      () => this.#read('controller.log'),
      (log) => texts.every((text) => log.includes(text)),
      180_000,
    );
  }

  #git(...args: string[]): Promise<string> {
    return this.#run(this.#path('clone'), 'git', ...args);
  }

  async #run(cwd: string, program: string, ...args: string[]): Promise<string> {
    const env = { ...process.env, ...warmStart, GIT_CONFIG_NOSYSTEM: '1', GIT_CONFIG_GLOBAL: this.#path('.gitconfig') };
    return (await execute(program, args, { cwd, env, timeout: 180_000 })).stdout.trim();
  }

  #path(...parts: string[]): string {
    return join(this.folder, ...parts);
  }

  #read(file: string): string {
    return readFileSync(this.#path(file), 'utf8');
  }
}

const PROJECT_LABEL = 'com.docker.compose.project';
const SAMPLE_LABEL = 'dev.windlass.test.sample';

function removeLabelled(labels: readonly string[]): void {
  const commands = [
    { list: ['ps', '-aq'], remove: ['rm', '-fv'] },
    { list: ['network', 'ls', '-q'], remove: ['network', 'rm'] },
    { list: ['volume', 'ls', '-q'], remove: ['volume', 'rm', '-f'] },
  ];
  for (const { list, remove } of commands) {
    const ids = labels.flatMap((label) => docker(...list, '--filter', `label=${label}`).split('\n')).filter(Boolean);
    if (ids.length > 0) docker(...remove, ...ids);
  }
}

/** A zombie has exited, but still accepts signals. */
function isRunning(pid: number): boolean {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'));
  } catch {
    return false;
  }
}

/** The port is fixed in advance, so that open pages find the controller again after a restart. */
async function findFreePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}
