// Runs the helper image's programs on a node. A helper container has no network, and it exits and removes itself when
// its connection to this process closes, so a crash leaves nothing behind.
import { randomUUID } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { readAtMost } from '../../../core/async/read-at-most.ts';
import { Fault } from '../../../core/fault.ts';
import { type ApiClient, toAbortFault } from '../api/client.ts';
import type { HelperImage } from './helper-image.ts';
import { GNU_PROGRAMS } from './image-archive.ts';
import { FILES_HELPER, helperLabel, helperOwnerLabel } from './temporary-container.ts';

/** A private folder in memory, which ends with the container. */
export const HELPER_TMP = '/windlass-tmp';

const COMMAND_TIMEOUT_MS = 10 * 60_000;
const MAX_OUTPUT_BYTES = 512 * 1024 * 1024;
/** Ends a container whose connection was lost without the node noticing. */
const MAX_LIFETIME = '1h';
const LINGER = '10s';
const REMOVE_TIMEOUT_MS = 5_000;
const EXIT_POLL_MS = 10;
const FRAME_HEADER_BYTES = 8;
/** A program for another CPU exits at once, and its container is then removed. */
const CANNOT_RUN = /executable file not found|exec format error|is not running|no such container/i;

export interface HelperBind {
  readonly source: string;
  readonly target: string;
  readonly readOnly: boolean;
  /** The engine creates a missing source as a folder. Otherwise a missing source is an error. */
  readonly createsSource?: boolean;
}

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

export class HelperContainers {
  readonly image: HelperImage;
  readonly #client: ApiClient;
  readonly #owner: string;
  readonly #hasEnded: (owner: string) => boolean;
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

  async open(binds: readonly HelperBind[]): Promise<HelperSession> {
    const client = this.#client;
    const name = `windlass-files-${randomUUID()}`;
    const path = `/containers/${name}`;
    const body = buildCreateRequest(await this.image.ensure(), binds, this.#owner);
    await this.#removeUnstarted();
    let lifeline: IncomingMessage | null = null;
    let hasLostCommand = false;
    const kill = async (): Promise<void> => {
      lifeline?.destroy();
      const query = { force: true, v: true };
      await client.send({ method: 'DELETE', path, query, accept: [404, 409], deadlineMs: REMOVE_TIMEOUT_MS });
    };
    const close = async (): Promise<void> => {
      lifeline?.destroy();
      // A command whose end is unknown may be in the middle of a write. The container removes itself.
      if (!hasLostCommand) await kill().catch(() => {});
    };
    try {
      await client.send({ method: 'POST', path: '/containers/create', query: { name }, body });
      lifeline = await client.stream({
        method: 'POST',
        path: `${path}/attach`,
        query: { stream: true, stdin: true, stdout: true },
      });
      lifeline.on('error', () => {}).resume();
      await client.send({ method: 'POST', path: `${path}/start` });
      if (this.image.isConfigured) await this.#verifyPrograms(path);
    } catch (error) {
      await close();
      const isUnusable = this.image.isConfigured && error instanceof Fault && CANNOT_RUN.test(error.message);
      throw isUnusable ? this.image.createFault(`it cannot run GNU programs on this node: ${error.message}`) : error;
    }
    const run = (command: HelperCommand): Promise<HelperResult> =>
      this.#exec(path, command).catch((error: unknown) => {
        hasLostCommand = true;
        throw error;
      });
    return { run, isConnected: () => lifeline?.destroyed === false, kill, close };
  }

  /** A container that was never started cannot remove itself. */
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

  /** The programs of BusyBox have the same names, but not the options that make a write safe. */
  async #verifyPrograms(container: string): Promise<void> {
    if (this.#areProgramsVerified) return;
    for (const program of GNU_PROGRAMS)
      if (!(await this.#exec(container, { command: [program, '--version'] })).stdout.includes('(GNU '))
        throw this.image.createFault(`it has no GNU \`${program}\``);
    this.#areProgramsVerified = true;
  }

  async #exec(container: string, { command, stdin, signal: cancel, timeoutMs }: HelperCommand): Promise<HelperResult> {
    const client = this.#client;
    const signal = AbortSignal.any([AbortSignal.timeout(timeoutMs ?? COMMAND_TIMEOUT_MS), ...(cancel ? [cancel] : [])]);
    const body = { Cmd: command, AttachStdin: stdin !== undefined, AttachStdout: true, AttachStderr: true };
    const { Id: id } = await client.json<{ Id: string }>({ method: 'POST', path: `${container}/exec`, body, signal });
    const response = await client.stream({
      method: 'POST',
      path: `/exec/${id}/start`,
      body: { Detach: false },
      signal,
    });
    // After the response headers, the connection carries the command's input.
    if (stdin !== undefined) response.socket.end(stdin);
    const createLostFault = (cause?: unknown): Fault =>
      new Fault('ENGINE_UNREACHABLE', `lost the connection to the helper container that ran \`${command[0]}\``, {
        cause,
      });
    const output = await readOutput(response).catch((error: unknown) => {
      throw signal.aborted ? toAbortFault(signal) : error instanceof Fault ? error : createLostFault(error);
    });
    // A cut connection ends the output as an exit does, so the engine has to confirm the exit.
    for (let tries = 0; tries < 200; tries += 1) {
      const state = await client.json<{ Running: boolean; ExitCode: number | null }>({
        method: 'GET',
        path: `/exec/${id}/json`,
        signal,
      });
      if (!state.Running && state.ExitCode !== null) return { exitCode: state.ExitCode, ...output };
      await pause(EXIT_POLL_MS);
    }
    throw createLostFault();
  }
}

function buildCreateRequest(image: string, binds: readonly HelperBind[], owner: string): unknown {
  const isReadOnly = binds.every(({ readOnly }) => readOnly);
  return {
    Image: image,
    // `cat` ends with the connection. The pause after it lets a running write finish.
    // `timeout` must not be process 1, where that of GNU coreutils 9.10 exits at once.
    Entrypoint: [
      ...['find', '/', '-maxdepth', '0', '-exec', 'timeout', MAX_LIFETIME, 'cat', ';'],
      ...['-exec', 'sleep', isReadOnly ? '0' : LINGER, ';'],
    ],
    // Process 1 ignores SIGTERM, which would delay the engine's shutdown.
    StopSignal: 'SIGKILL',
    Cmd: [],
    Env: ['LC_ALL=C'],
    User: '0:0',
    WorkingDir: '/',
    OpenStdin: true,
    StdinOnce: true,
    AttachStdin: true,
    Healthcheck: { Test: ['NONE'] },
    Labels: { [helperLabel]: FILES_HELPER, [helperOwnerLabel]: owner },
    NetworkDisabled: true,
    HostConfig: {
      AutoRemove: true,
      NetworkMode: 'none',
      UsernsMode: 'host',
      ReadonlyRootfs: true,
      LogConfig: { Type: 'none' },
      SecurityOpt: ['no-new-privileges', 'label=disable'],
      CapDrop: ['ALL'],
      CapAdd: isReadOnly ? ['DAC_READ_SEARCH'] : ['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID'],
      Tmpfs: { [HELPER_TMP]: 'mode=700' },
      Binds: binds
        .filter((bind) => bind.createsSource)
        .map(({ source, target, readOnly }) => `${source}:${target}:${readOnly ? 'ro' : 'rw'}`),
      Mounts: binds
        .filter((bind) => !bind.createsSource)
        .map(({ source, target, readOnly }) => ({ Type: 'bind', Source: source, Target: target, ReadOnly: readOnly })),
    },
  };
}

/** A frame is a stream byte, three zero bytes, a four-byte length and the payload. */
async function readOutput(response: IncomingMessage): Promise<Omit<HelperResult, 'exitCode'>> {
  const frames = await readAtMost(response, MAX_OUTPUT_BYTES);
  if (frames === null)
    throw new Fault('ENGINE_REFUSED', `a helper container printed more than ${MAX_OUTPUT_BYTES} bytes`);
  const [stdout, stderr]: [Buffer[], Buffer[]] = [[], []];
  for (let offset = 0; offset < frames.length; ) {
    const start = offset + FRAME_HEADER_BYTES;
    const end = start + frames.readUInt32BE(offset + 4);
    if (end > frames.length) throw new Error('the output is truncated');
    (frames[offset] === 2 ? stderr : stdout).push(frames.subarray(start, end));
    offset = end;
  }
  return { stdout: Buffer.concat(stdout), stderr: Buffer.concat(stderr).toString() };
}
