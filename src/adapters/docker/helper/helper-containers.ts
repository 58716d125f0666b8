// Runs programs on a node in helper containers, which are the only way to its files and volumes. A container exits and
// removes itself when its program ends or its connection to this process closes, so a crash leaves nothing behind.

import { randomUUID } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { raceAbort } from '../../../core/async/race.ts';
import { readAtMost } from '../../../core/async/read-at-most.ts';
import { DOCKER_WORDINGS } from '../../../core/docker-wordings.ts';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault } from '../../../core/fault.ts';
import { parseJsonMap } from '../../../core/json.ts';
import { hasWording } from '../../../core/wording.ts';
import { type ApiClient, toAbortFault } from '../api/client.ts';
import { buildCreateRequest, type HelperBind, type HelperSpec } from './container-request.ts';
import type { HelperImage } from './helper-image.ts';
import { attachProcess, createLostFault, type HelperProcess, type ProcessOptions } from './helper-process.ts';
import { GNU_PROGRAMS } from './image-archive.ts';
import { FILES_HELPER, helperLabel, helperOwnerLabel, removeHelper } from './temporary-container.ts';

export { HELPER_TMP, type HelperBind } from './container-request.ts';

/**
 * The helper label's value for a container that mounts a stack's data. Windlass watches such containers, because they
 * keep a volume in use.
 */
const DATA_HELPER = 'payload';
const COMMAND_TIMEOUT_MS = 10 * 60_000;
/**
 * The time limit for starting a container with a stack's data. It is long, because the engine mounts a network volume
 * at that moment.
 */
const MOUNT_TIMEOUT_MS = 15 * 60_000;
const MAX_OUTPUT_BYTES = 512 * 1024 * 1024;
/**
 * A container ends after this long, in case the node never notices that this process has gone. A first backup can take
 * days.
 */
const MAX_LIFETIME = { [FILES_HELPER]: '1h', [DATA_HELPER]: '30d' };
const LINGER = '10s';
const KILL_TIMEOUT_MS = 5_000;
const REMOVE_TIMEOUT_MS = 30_000;
const REMOVE_POLL_MS = 50;
const EXIT_POLL_MS = 10;
const FRAME_HEADER_BYTES = 8;
/**
 * The engine's messages for a program that cannot run. They include those for a stopped or missing container, because a
 * program for another CPU exits at once, and its container is then removed.
 */
const CANNOT_RUN = [...DOCKER_WORDINGS.noProgram, ...DOCKER_WORDINGS.foreignProgram, ...DOCKER_WORDINGS.containerGone];

type Role = keyof typeof MAX_LIFETIME;

export interface HelperCommand {
  /** One of HELPER_PROGRAMS and its arguments. */
  readonly command: readonly string[];
  readonly stdin?: Uint8Array;
  readonly signal?: AbortSignal | undefined;
  readonly timeoutMs?: number;
}

export interface HelperResult {
  readonly exitCode: number;
  readonly stdout: Buffer;
  readonly stderr: string;
}

/** A running container. A command in it is about ten times faster than a new container. */
export interface HelperSession {
  run(command: HelperCommand): Promise<HelperResult>;
  /** False once the connection has closed, after which the container is about to end. */
  isConnected(): boolean;
  /** Removes the container even if a command is running. Throws the engine's error. */
  kill(): Promise<void>;
  /** Never throws. */
  close(): Promise<void>;
}

/** A container with a stack's data mounted. */
export interface DataHelper {
  /**
   * Removes the container and waits until it is gone, because it blocks the removal of its volume. With `hasFailed`, it
   * throws only if the engine is unavailable, which then explains the failure better than the work's own error.
   */
  remove(hasFailed: boolean): Promise<void>;
}

export interface DataSession extends DataHelper, Pick<HelperSession, 'run'> {
  spawn(options: ProcessOptions): Promise<HelperProcess>;
}

/** Whether the engine could not start the program, because the image lacks it or is for another CPU. */
export const isUnrunnable = (error: unknown): error is Fault =>
  error instanceof Fault && hasWording(CANNOT_RUN, error.message);

export class HelperContainers {
  readonly image: HelperImage;
  readonly #client: ApiClient;
  readonly #owner: string;
  readonly #hasEnded: (owner: string) => boolean;
  /** The containers that could not be removed because the connection was lost. They may still be running. */
  readonly #abandoned = new Set<string>();
  #areProgramsVerified = false;
  #hasCleanedUp = false;

  /** `owner` identifies this process, so that a container that it created and never started is removed later. */
  constructor(client: ApiClient, image: HelperImage, owner: string, hasEnded: (owner: string) => boolean) {
    this.#hasEnded = hasEnded;
    this.#client = client;
    this.image = image;
    this.#owner = owner;
  }

  /** Runs one command in a new container. A non-zero exit code is a result, not an error. */
  async run(binds: readonly HelperBind[], command: HelperCommand): Promise<HelperResult> {
    const session = await this.open(binds);
    return await session.run(command).finally(() => session.close());
  }

  /** Opens a container for commands on the node's own files, or one that only reserves an address. */
  async open(binds: readonly HelperBind[], reserves?: HelperSpec['reserves']): Promise<HelperSession> {
    const name = createName(FILES_HELPER);
    const path = `/containers/${name}`;
    const isReadOnly = binds.every(({ readOnly }) => readOnly);
    const capabilities = isReadOnly ? ['DAC_READ_SEARCH'] : ['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID'];
    const spec = { image: await this.image.ensure(), binds, capabilities, reserves };
    await this.#removeUnstarted();
    let lifeline: IncomingMessage | null = null;
    let hasLostCommand = false;
    const kill = async (): Promise<void> => {
      lifeline?.destroy();
      const query = { force: true, v: true };
      await this.#client.send({ method: 'DELETE', path, query, accept: [404, 409], deadlineMs: KILL_TIMEOUT_MS });
    };
    const close = async (): Promise<void> => {
      lifeline?.destroy();
      // If the connection to a command was lost, that command may be in the middle of a write. The container is then
      // not killed, and removes itself later.
      if (!hasLostCommand) await kill().catch(() => {});
    };
    try {
      lifeline = await this.#startIdle(name, FILES_HELPER, spec);
    } catch (error) {
      await close();
      throw error;
    }
    const run = (command: HelperCommand): Promise<HelperResult> =>
      this.#exec(path, command).catch((error: unknown) => {
        hasLostCommand = true;
        throw error;
      });
    return { run, isConnected: () => lifeline?.destroyed === false, kill, close };
  }

  /** Opens a container for a series of programs on a stack's data. */
  async openData(spec: HelperSpec, signal: AbortSignal): Promise<DataSession> {
    const name = createName(DATA_HELPER);
    const path = `/containers/${name}`;
    const lifeline = await this.#startIdle(name, DATA_HELPER, spec, signal).catch(async (error: unknown) => {
      await this.#removeAfterUse(name, true);
      throw error;
    });
    return {
      run: (command) => this.#exec(path, command),
      spawn: async (options) => {
        const id = await this.#createExec(path, options.command, true, options.signal);
        const request = { method: 'POST', path: `/exec/${id}/start`, body: { Detach: false } } as const;
        const socket = await this.#client.hijack({ ...request, signal: options.signal });
        return attachProcess(socket, (killed) => this.#awaitExec(id, options.command, killed), options);
      },
      remove: (hasFailed) => {
        lifeline.destroy();
        return this.#removeAfterUse(name, hasFailed);
      },
    };
  }

  /** Starts a container whose only process is the program, so that its image needs no other program. */
  async spawn(spec: HelperSpec, options: ProcessOptions): Promise<HelperProcess & DataHelper> {
    const { command, signal } = options;
    const client = this.#client;
    const name = createName(DATA_HELPER);
    const path = `/containers/${name}`;
    let socket: Socket | undefined;
    let waiting: IncomingMessage | undefined;
    const remove = (hasFailed: boolean): Promise<void> => {
      socket?.destroy();
      waiting?.destroy();
      return this.#removeAfterUse(name, hasFailed);
    };
    try {
      await this.#create(name, DATA_HELPER, spec, command);
      // Standard input is always attached. Otherwise the engine leaves TLS's closing message unread, and so resets the
      // connection and drops unsent output.
      const query = { stream: true, stdin: true, stdout: true, stderr: true };
      socket = await client.hijack({ method: 'POST', path: `${path}/attach`, query, signal });
      waiting = await client.stream({ method: 'POST', path: `${path}/wait`, query: { condition: 'removed' }, signal });
      const exiting = readExitCode(waiting);
      exiting.catch(() => {});
      const child = attachProcess(socket, (killed) => raceAbort(exiting, killed), options);
      await client.send({ method: 'POST', path: `${path}/start`, signal, deadlineMs: MOUNT_TIMEOUT_MS });
      return { ...child, remove };
    } catch (error) {
      await remove(true);
      throw error;
    }
  }

  /** Removes the containers that an earlier loss of the connection left behind. */
  async removeAbandoned(): Promise<void> {
    for (const name of this.#abandoned) {
      await this.#remove(name);
      this.#abandoned.delete(name);
    }
  }

  async #remove(name: string): Promise<void> {
    const signal = AbortSignal.timeout(REMOVE_TIMEOUT_MS);
    while (await removeHelper(this.#client, name, signal))
      await pause(REMOVE_POLL_MS, undefined, { signal }).catch(() => {});
  }

  async #removeAfterUse(name: string, hasFailed: boolean): Promise<void> {
    try {
      await this.#remove(name);
    } catch (error) {
      this.#abandoned.add(name);
      if (!hasFailed || (error instanceof Fault && isEngineUnavailable(error.code))) throw error;
    }
  }

  /**
   * Creates the container. The request takes no abort signal, because after a cancellation the container might appear
   * only once the caller has tried to remove it.
   */
  async #create(name: string, role: Role, spec: HelperSpec, command: readonly string[]): Promise<void> {
    const body = buildCreateRequest(spec, { role, owner: this.#owner, command });
    const limit = role === DATA_HELPER && { deadlineMs: COMMAND_TIMEOUT_MS };
    await this.#client.send({ method: 'POST', path: '/containers/create', query: { name }, body, ...limit });
  }

  /** Starts a container that lives as long as the returned connection. The caller removes it after a failure. */
  async #startIdle(name: string, role: Role, spec: HelperSpec, signal?: AbortSignal): Promise<IncomingMessage> {
    const path = `/containers/${name}`;
    // `cat` ends when the connection closes, and the pause after it lets a running write finish. `find` only starts the
    // two, because the `timeout` of GNU coreutils 9.10 exits at once if it is process 1.
    const command = [
      ...['find', '/', '-maxdepth', '0', '-exec', 'timeout', MAX_LIFETIME[role], 'cat', ';'],
      ...['-exec', 'sleep', spec.binds.every(({ readOnly }) => readOnly) ? '0' : LINGER, ';'],
    ];
    let lifeline: IncomingMessage | undefined;
    try {
      await this.#create(name, role, spec, command);
      const query = { stream: true, stdin: true, stdout: true };
      lifeline = await this.#client.stream({ method: 'POST', path: `${path}/attach`, query });
      lifeline.on('error', () => {}).resume();
      const limit = role === DATA_HELPER && { deadlineMs: MOUNT_TIMEOUT_MS };
      await this.#client.send({ method: 'POST', path: `${path}/start`, signal, ...limit });
      if (this.image.isConfigured) await this.#verifyPrograms(path);
      return lifeline;
    } catch (error) {
      lifeline?.destroy();
      if (!this.image.isConfigured || !isUnrunnable(error)) throw error;
      throw this.image.createFault(`it cannot run GNU programs on this node: ${error.message}`);
    }
  }

  /**
   * Removes the helper containers that ended processes created but never started. Such a container cannot remove
   * itself.
   */
  async #removeUnstarted(): Promise<void> {
    if (this.#hasCleanedUp) return;
    const query = {
      all: 1,
      filters: JSON.stringify({ label: [`${helperLabel}=${FILES_HELPER}`], status: ['created'] }),
    };
    const found = await this.#client.json<{ Id: string; Labels: Record<string, string> }[]>({
      method: 'GET',
      path: '/containers/json',
      query,
    });
    for (const { Id, Labels } of found)
      if (this.#hasEnded(Labels[helperOwnerLabel] ?? ''))
        await this.#client.send({ method: 'DELETE', path: `/containers/${Id}`, accept: [404, 409] });
    this.#hasCleanedUp = true;
  }

  /**
   * Checks that a configured helper image has the GNU programs. Those of BusyBox have the same names, but not the
   * options that make a write safe.
   */
  async #verifyPrograms(container: string): Promise<void> {
    if (this.#areProgramsVerified) return;
    for (const program of GNU_PROGRAMS)
      if (!(await this.#exec(container, { command: [program, '--version'] })).stdout.includes('(GNU '))
        throw this.image.createFault(`it has no GNU \`${program}\``);
    this.#areProgramsVerified = true;
  }

  async #exec(container: string, { command, stdin, signal: cancel, timeoutMs }: HelperCommand): Promise<HelperResult> {
    const signal = AbortSignal.any([AbortSignal.timeout(timeoutMs ?? COMMAND_TIMEOUT_MS), ...(cancel ? [cancel] : [])]);
    const id = await this.#createExec(container, command, stdin !== undefined, signal);
    const response = await this.#client.stream({
      method: 'POST',
      path: `/exec/${id}/start`,
      body: { Detach: false },
      signal,
    });
    // After the response headers, the connection carries the command's input.
    if (stdin !== undefined) response.socket.end(stdin);
    const output = await readOutput(response).catch((error: unknown) => {
      throw signal.aborted ? toAbortFault(signal) : createLostFault(command, error);
    });
    return { exitCode: await this.#awaitExec(id, command, signal), ...output };
  }

  async #createExec(
    container: string,
    command: readonly string[],
    hasInput: boolean,
    signal: AbortSignal,
  ): Promise<string> {
    const body = { Cmd: command, AttachStdin: hasInput, AttachStdout: true, AttachStderr: true };
    return (await this.#client.json<{ Id: string }>({ method: 'POST', path: `${container}/exec`, body, signal })).Id;
  }

  /**
   * Returns the exit code of a command once the engine confirms its exit. The end of the output is no proof, because a
   * cut connection looks the same.
   */
  async #awaitExec(id: string, command: readonly string[], signal: AbortSignal): Promise<number> {
    for (let tries = 0; tries < 200; tries += 1) {
      const state = await this.#client.json<{ Running: boolean; ExitCode: number | null }>({
        method: 'GET',
        path: `/exec/${id}/json`,
        signal,
      });
      if (!state.Running && state.ExitCode !== null) return state.ExitCode;
      await pause(EXIT_POLL_MS);
    }
    throw createLostFault(command);
  }
}

const createName = (role: Role): string => `windlass-${role}-${randomUUID()}`;

async function readExitCode(waiting: IncomingMessage): Promise<number> {
  const code = parseJsonMap((await readAtMost(waiting, 64 * 1024))?.toString() ?? '')?.['StatusCode'];
  if (typeof code !== 'number') throw new Error('the engine did not report an exit code');
  return code;
}

/** A frame is a stream byte, three zero bytes, a four-byte length and the payload. */
async function readOutput(response: IncomingMessage): Promise<Omit<HelperResult, 'exitCode'>> {
  const frames = await readAtMost(response, MAX_OUTPUT_BYTES);
  if (frames === null)
    throw new Fault('ENGINE_REFUSED', `a helper container printed more than ${MAX_OUTPUT_BYTES} bytes`);
  const [stdout, stderr]: [Buffer[], Buffer[]] = [[], []];
  for (let offset = 0; offset < frames.length;) {
    const start = offset + FRAME_HEADER_BYTES;
    const end = start + frames.readUInt32BE(offset + 4);
    if (end > frames.length) throw new Error('the output is truncated');
    (frames[offset] === 2 ? stderr : stdout).push(frames.subarray(start, end));
    offset = end;
  }
  return { stdout: Buffer.concat(stdout), stderr: Buffer.concat(stderr).toString() };
}
