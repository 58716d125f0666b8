// A temporary fleet whose nodes are test hosts: a repository with signers, a windlass.yaml, the CLI and a controller.
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { parse, stringify } from 'yaml';
import type { Condition } from '../../src/core/status/condition.ts';
import { SigningFixture } from '../cli/signing-fixture.ts';
import { type CommandOutput, until } from '../e2e/fleet.ts';
import { runInProcess } from '../e2e/in-process.ts';
import { PROGRAM } from '../program.ts';
import type { Settings } from '../protect.ts';
import type { NodeSettings } from './host.ts';
import { readIfExists } from './processes.ts';

const SETTLE = ['--settle', '500ms'];

export class RemoteFleet {
  readonly #clone = new SigningFixture();
  readonly state = this.#clone.file('state');
  /** The output of all controllers so far. */
  log = '';
  #controller: ChildProcess | null = null;
  readonly #settings: Settings | undefined;

  /** Each push adds `settings` to the stacks. The other options are keys of windlass.yaml. */
  constructor(
    nodes: Readonly<Record<string, NodeSettings & { readonly ip?: string; readonly overlay?: string }>>,
    { settings, ...keys }: { readonly settings?: Settings; readonly [key: string]: unknown } = {},
  ) {
    this.#settings = settings;
    const url = this.#clone.file('fleet.git');
    this.#clone.sh('git', 'init', '-q', '--bare', '-b', 'main', url);
    this.#clone.git('remote', 'add', 'origin', url);
    const config = { apiVersion: 'windlass/v1', kind: 'Controller', state: this.state, nodes, ...keys };
    writeFileSync(this.#clone.file('windlass.yaml'), stringify({ ...config, sources: [{ url, poll: '1s' }] }));
  }

  /** Adds keys to sections of windlass.yaml. */
  configure(sections: Readonly<Record<string, object>>): void {
    const config = parse(readFileSync(this.#clone.file('windlass.yaml'), 'utf8'));
    for (const [name, keys] of Object.entries(sections)) config[name] = { ...config[name], ...keys };
    writeFileSync(this.#clone.file('windlass.yaml'), stringify(config));
  }

  /** Writes, commits and pushes; a null text removes the path. Returns the commit. */
  push(files: Readonly<Record<string, string | null>> = {}): string {
    for (const [path, text] of Object.entries(files)) {
      const file = this.#clone.pathInClone(path);
      mkdirSync(dirname(file), { recursive: true });
      if (text === null) rmSync(file, { recursive: true });
      else writeFileSync(file, text);
    }
    const hasChanges = Object.keys(files).length > 0;
    if (hasChanges) this.#settings?.write(this.#clone.fleet);
    this.#clone.git('add', '--all');
    if (hasChanges) this.#clone.git('commit', '-q', '-m', 'Change');
    this.#clone.git('push', '-q', 'origin', 'main');
    return this.#clone.git('rev-parse', 'HEAD');
  }

  /** Pushes a policy that requires two signers, and anchors the controller to it. */
  async initTrust(): Promise<void> {
    const admins = ['anna', 'bert', 'cleo'].flatMap((name) => [
      '--admin',
      `${name}=${this.#clone.file(`${name}.pub`)}`,
    ]);
    this.#clone.signAs('anna');
    const { out } = requireSuccess(await this.#clone.windlass(['trust', 'init', ...admins, '--threshold', '2']));
    appendFileSync(this.#clone.file('windlass.yaml'), out);
    this.push();
  }

  /** Signs a request, has two others approve it, and pushes it. */
  async submitRequest(id: string, ...args: readonly string[]): Promise<void> {
    requireSuccess(await this.#clone.runAs('anna', 'request', ...args, '--reason', 'a test', '--id', id));
    for (const name of ['bert', 'cleo'] as const) requireSuccess(await this.#clone.runAs(name, 'approve', id));
    this.push();
  }

  windlass(...args: readonly string[]): Promise<CommandOutput> {
    const options = { cwd: this.#clone.folder, timeout: 480_000 };
    return new Promise((resolve) => {
      execFile(process.execPath, [PROGRAM, ...args, ...SETTLE], options, (error, out, err) =>
        resolve({ code: error ? Number(error.code ?? -1) : 0, out, err }),
      );
    });
  }

  /** Runs the CLI with a module that kills it from within. Throws unless it dies of SIGKILL. */
  async runUntilKilled(preload: string, ...args: readonly string[]): Promise<void> {
    const argv = ['--import', preload, PROGRAM, ...args, ...SETTLE];
    await new Promise<void>((resolve, reject) => {
      execFile(process.execPath, argv, { cwd: this.#clone.folder, timeout: 480_000 }, (error, out, err) => {
        if (error?.signal === 'SIGKILL') resolve();
        else reject(new Error(`the command ended before it was killed: ${out}${err}`));
      });
    });
  }

  /** Runs the CLI in this process, which is much cheaper than starting it. */
  runInProcess(...args: readonly string[]): Promise<CommandOutput> {
    return runInProcess([...args, '--config', this.#clone.file('windlass.yaml'), ...SETTLE]);
  }

  async readJson<T>(...args: readonly string[]): Promise<T> {
    return parseResult(await this.windlass(...args, '-o', 'json'));
  }

  /** Returns one condition of every stack, by the stack's ID. */
  async readConditions(type: Condition['type']): Promise<Record<string, Condition | undefined>> {
    const stacks = parseResult<{ name: string; conditions: Condition[] }[]>(
      await this.runInProcess('get', '-o', 'json'),
    );
    return Object.fromEntries(stacks.map(({ name, conditions }) => [name, conditions.find((c) => c.type === type)]));
  }

  async waitForReady(revision: string, ...stacks: readonly string[]): Promise<void> {
    await this.waitFor(
      () => this.readConditions('Ready'),
      (ready) => stacks.every((stack) => ready[stack]?.status === 'True' && ready[stack].revision === revision),
    );
  }

  /** Adds the controller's log to the error of a timeout. */
  waitFor<T>(probe: () => T | Promise<T>, isDone: (value: T) => boolean, timeoutMs = 360_000): Promise<T> {
    return until(probe, isDone, timeoutMs).catch((error: unknown) => {
      throw new Error(`${error}\nthe controller's log:\n${this.log.slice(-6_000)}`);
    });
  }

  startController(env: Readonly<Record<string, string>> = {}, nodeArgs: readonly string[] = []): void {
    const command = [process.execPath, ...nodeArgs, PROGRAM, 'run', ...SETTLE];
    const child = spawn('setpriv', ['--pdeathsig', 'KILL', ...command], {
      cwd: this.#clone.folder,
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (this.log += chunk));
    this.#controller = child;
  }

  isControllerPaused(): boolean {
    return /^State:\s+T/m.test(readIfExists(`/proc/${this.#controller?.pid}/status`));
  }

  resumeController(): void {
    this.#controller?.kill('SIGCONT');
  }

  /** Sends SIGTERM and returns the exit code. */
  async stopController(): Promise<number | null> {
    const controller = this.#controller;
    if (!controller?.kill('SIGTERM')) throw new Error(`no controller is running:\n${this.log}`);
    return await this.waitFor(
      () => controller.exitCode,
      (code) => code !== null,
    );
  }

  /** Kills only the controller, so its children are left behind as after a crash. */
  async killController(): Promise<void> {
    if (this.#controller?.kill('SIGKILL')) await once(this.#controller, 'exit');
    this.#controller = null;
  }

  async dispose(): Promise<void> {
    await this.killController();
    this.#clone.close();
  }
}

function parseResult<T>({ code, out, err }: CommandOutput): T {
  if (out === '') throw new Error(`the command exited with ${code} and printed no result: ${err}`);
  return JSON.parse(out);
}

function requireSuccess<T extends CommandOutput>(output: T): T {
  if (output.code !== 0) throw new Error(`the command exited with ${output.code}: ${output.out}${output.err}`);
  return output;
}
