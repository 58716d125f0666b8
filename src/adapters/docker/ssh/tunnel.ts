// Forwards a local socket to the socket of a remote engine, with one OpenSSH client.

import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasWording } from '../../../core/wording.ts';
import { type BackgroundProcess, startBackgroundProcess } from '../../process/background.ts';
import type { Run } from '../../process/run.ts';
import { findKeyFileProblem } from '../../process/ssh-key.ts';
import { SSH_WORDINGS } from '../../process/ssh-wordings.ts';
import { chooseSocketPath, prepareSocketFolder, removeAbandonedFolders, removeSocketFolder } from './socket-folder.ts';
import { buildSshArguments, buildSshEnvironment, type SshTarget } from './ssh-command.ts';
import { explainRefusedForwarding, explainSshExit, SshError } from './ssh-errors.ts';

const LOGIN_DEADLINE_MS = 15_000;
const COMMAND_DEADLINE_MS = 5_000;
const POLL_MS = 10;
/** The time that ssh's message may take to arrive after it has closed a forwarded connection. */
const MESSAGE_DELAY_MS = 50;
const KILL_WITH_PARENT = ['--pdeathsig', 'KILL', '--'];

export class SshTunnel {
  /** The path stays the same across reconnections, because clients keep it. */
  readonly socketPath = chooseSocketPath();
  readonly #target: SshTarget;
  readonly #run: Run;
  readonly #closed = new AbortController();
  #ssh: { readonly process: BackgroundProcess; exit: SshError | null } | null = null;
  #hasSetpriv: boolean | null = null;

  constructor(target: SshTarget, run: Run) {
    this.#target = target;
    this.#run = run;
  }

  /** Starts ssh unless it is running, and waits for its socket. Throws SshError. Calls must not overlap. */
  async open(): Promise<void> {
    if (this.#ssh?.exit === null && existsSync(this.socketPath)) return;
    this.#ssh?.process.kill();
    const { node, keyFile } = this.#target;
    const hasAgent = Boolean(process.env['SSH_AUTH_SOCK']);
    const problem = keyFile === undefined ? null : await findKeyFileProblem(keyFile, { hasAgent });
    if (problem !== null) throw new SshError('key-refused', `the key ${keyFile} (nodes.${node}.sshKeyFile) ${problem}`);
    this.#hasSetpriv ??= (await this.#tryCommand('setpriv', [...KILL_WITH_PARENT, 'true'])) === 0;
    this.#closed.signal.throwIfAborted();
    prepareSocketFolder(this.socketPath);
    if (this.#ssh === null) removeAbandonedFolders(this.socketPath);
    const ssh = { process: this.#startSsh(), exit: null as SshError | null };
    this.#ssh = ssh;
    void ssh.process.exited.then((error) => {
      const output = ssh.process.takeErrorOutput();
      ssh.exit ??=
        error !== null || output.startsWith('setpriv: failed to execute')
          ? new SshError('ssh-missing', 'cannot start ssh. Install the OpenSSH client on the controller host')
          : explainSshExit(output, this.#target);
    });
    // ssh creates the socket only after it has verified the host and logged in.
    const deadlineMs = performance.now() + LOGIN_DEADLINE_MS;
    while (!existsSync(this.socketPath)) {
      if (performance.now() > deadlineMs) {
        ssh.exit ??= new SshError('network', `ssh did not log in within ${LOGIN_DEADLINE_MS / 1000} seconds`);
        ssh.process.kill();
      }
      if (ssh.exit !== null) throw ssh.exit;
      await sleep(POLL_MS, undefined, { signal: this.#closed.signal });
    }
  }

  /** Returns why a connection through the socket failed, or null if ssh reported nothing. */
  async explainFailure(): Promise<SshError | null> {
    await sleep(MESSAGE_DELAY_MS);
    if (this.#ssh === null || this.#ssh.exit !== null) return this.#ssh?.exit ?? null;
    if (!hasWording(SSH_WORDINGS.forwardingRefused, this.#ssh.process.takeErrorOutput())) return null;
    // The tunnel is closed, because group membership and sshd's settings are fixed at login. A correction on the host
    // takes effect only in a new connection.
    const error = explainRefusedForwarding(await this.#inspectRemoteSocket(), this.#target);
    this.#ssh.exit ??= error;
    this.#ssh.process.kill();
    return error;
  }

  close(): void {
    this.#closed.abort();
    this.#ssh?.process.kill();
    removeSocketFolder(this.socketPath);
  }

  /**
   * ssh must not outlive a controller that is killed. With setpriv the kernel ends it, and the remote user needs no shell.
   * Otherwise a remote `cat` ends the session when the pipe to its standard input closes.
   */
  #startSsh(): BackgroundProcess {
    const forward = ['-L', `${this.socketPath}:${this.#target.socket}`];
    const env = buildSshEnvironment();
    if (!this.#hasSetpriv)
      return startBackgroundProcess('ssh', [...buildSshArguments(this.#target, forward), 'cat'], env);
    const args = [...KILL_WITH_PARENT, 'ssh', ...buildSshArguments(this.#target, ['-N', ...forward])];
    return startBackgroundProcess('setpriv', args, env);
  }

  async #inspectRemoteSocket(): Promise<'writable' | 'denied' | 'missing' | 'unknown'> {
    const test = (...args: string[]) => this.#tryCommand('ssh', [...buildSshArguments(this.#target), 'test', ...args]);
    const { socket } = this.#target;
    if ((await test('-w', socket)) === 0) return 'writable';
    if ((await test('-e', socket)) === 0) return 'denied';
    // A user without a shell fails every command, so only a success is evidence.
    return (await test('!', '-e', socket)) === 0 ? 'missing' : 'unknown';
  }

  /** Returns the exit code, or null if the program is missing or too slow. */
  #tryCommand(program: string, args: readonly string[]): Promise<number | null> {
    const { signal } = this.#closed;
    const env = buildSshEnvironment();
    return this.#run({
      program,
      args,
      cwd: '/',
      env,
      deadlineMs: COMMAND_DEADLINE_MS,
      maxOutputBytes: 65_536,
      signal,
    }).then(
      ({ exitCode }) => exitCode,
      () => null,
    );
  }
}
