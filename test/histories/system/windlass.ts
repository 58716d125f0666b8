// The program under test: its controller, the controller's HTTP API, and its commands.
import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, existsSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { stringify } from 'yaml';
import { PROGRAM } from '../../program.ts';
import { send } from './http.ts';
import { type Output, readEnvironment, run, tryRun } from './run.ts';
import { SLOWDOWN } from './slowdown.ts';

export interface Condition {
  readonly type: string;
  readonly status: 'True' | 'False' | 'Unknown';
  readonly reason: string;
  readonly message: string;
  readonly revision: string;
}

export interface StackStatus {
  readonly name: string;
  readonly conditions: readonly Condition[];
  readonly applied: { readonly revision: string } | null;
  readonly attempt: object | null;
  readonly lastRehearsal?: { readonly revision: string; readonly outcome: string; readonly message: string };
  readonly leftBehind?: readonly { readonly kind: string; readonly message: string }[];
  readonly activities?: readonly object[];
  readonly lastRun: { readonly operation: string; readonly outcome: string } | null;
}

export const COMMAND = [process.execPath, process.env.WINDLASS ? resolve(process.env.WINDLASS) : PROGRAM];

export const findCondition = (status: StackStatus | null, type: string): Condition | undefined =>
  status?.conditions.find((condition) => condition.type === type);

export class Windlass {
  readonly state: string;
  readonly #folder: string;
  readonly #token = randomUUID();
  #controller: ChildProcess | null = null;

  constructor(folder: string) {
    this.#folder = folder;
    this.state = join(folder, 'state');
  }

  /** Writes windlass.yaml. `anchor` is the output of `trust init`. */
  configure(settings: object, anchor: string): void {
    const tokenFile = join(this.#folder, 'token');
    writeFileSync(tokenFile, this.#token, { mode: 0o600 });
    const config = {
      apiVersion: 'windlass/v1',
      kind: 'Controller',
      state: this.state,
      // The timeout has its default of ten minutes, so that waiting for it breaks the bound of G5.
      reconcile: { settle: '1s', timeout: `${10 * SLOWDOWN}m` },
      api: { listen: `unix:${join(this.#folder, 'api.sock')}`, tokenFile },
      ...settings,
    };
    writeFileSync(join(this.#folder, 'windlass.yaml'), stringify(config) + anchor);
  }

  start(): void {
    const log = openSync(join(this.#folder, 'controller.log'), 'a');
    const options = { cwd: this.#folder, env: readEnvironment(), stdio: ['ignore', log, log] } as const;
    this.#controller = spawn('setpriv', ['--pdeathsig', 'KILL', ...COMMAND, 'run'], {
      ...options,
      stdio: [...options.stdio],
    });
    closeSync(log);
  }

  async kill(): Promise<void> {
    if (this.#controller?.kill('SIGKILL')) await once(this.#controller, 'exit');
    this.#controller = null;
  }

  readLog(): string {
    const file = join(this.#folder, 'controller.log');
    return existsSync(file) ? readFileSync(file, 'utf8') : '';
  }

  /** Runs a command on the controller's host. */
  tryCommand(...args: readonly string[]): Promise<Output> {
    return tryRun([...COMMAND, ...args], this.#folder);
  }

  /** Runs a command in a clone on the controller's host, and throws if it fails. */
  runOnHostIn(clone: string, ...args: readonly string[]): Promise<string> {
    return run([...COMMAND, ...args, '--config', join(this.#folder, 'windlass.yaml')], clone);
  }

  /** Runs a command in a clone, and throws if it fails. */
  runIn(clone: string, ...args: readonly string[]): Promise<string> {
    return run([...COMMAND, ...args], clone, { WINDLASS_STATE: join(this.#folder, 'state-of-clone') });
  }

  /** Returns the parsed answer, which is `{ error }` for a failure, or null while the controller does not listen. */
  async call(method: 'GET' | 'POST', route: string) {
    const exit = this.#controller?.exitCode ?? this.#controller?.signalCode ?? null;
    if (exit !== null) throw new Error(`the controller ended by itself, with ${exit}`);
    const socketPath = join(this.#folder, 'api.sock');
    const headers = { authorization: `Bearer ${this.#token}` };
    const response = await send({ socketPath, method, path: `/api/v1/${route}`, headers }).catch((error) => {
      if (['ENOENT', 'ECONNREFUSED'].includes(error.code)) return null;
      throw error;
    });
    return response && JSON.parse(response.body.toString());
  }

  async readStatus(stack: string): Promise<StackStatus | null> {
    const status = await this.call('GET', `stacks/${stack}`);
    return status?.conditions ? status : null;
  }
}
