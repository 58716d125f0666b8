// Runs restic in a helper container that has one volume or folder mounted and no network. restic reaches its repository
// through this process: in place of rclone it starts a small relay script, which carries restic's REST protocol over
// the command's standard input and output. A helper on this host uses a Unix socket instead.
import { Duplex } from 'node:stream';
import { Fault } from '../../../core/fault.ts';
import { getAt, parseJsonMap, type UnknownMap } from '../../../core/json.ts';
import { type RepositoryFiles, TREE_ROOT } from '../../../ports/trees.ts';
import { toAbortFault } from '../../docker/api/client.ts';
import { HELPER_TMP } from '../../docker/helper/container-request.ts';
import type { DataSession, HelperContainers } from '../../docker/helper/helper-containers.ts';
import type { HelperProcess } from '../../docker/helper/helper-process.ts';
import { streamWithStallTimeout, withStallTimeout } from '../../payload/stall-timeout.ts';
import { toBind } from '../../payload/transports/helper-container.ts';
import { describePayloadLocation, type PayloadLocation } from '../../payload/transports/transport.ts';
import { RestBridge } from '../rest-bridge.ts';
import { createSocketFolder, IDENTIFY_SCRIPT, type SocketFolder } from './local-socket.ts';

/**
 * Moves the command's input and output to descriptors 3 and 4 for the relay, and restic's output to standard error. No
 * user text becomes part of this script or of RELAY_SCRIPT.
 */
const START_SCRIPT = 'exec restic "$@" 3<&0 4>&1 </dev/null >&2';
/**
 * Connects restic to descriptors 3 and 4. The background `cat` closes what it does not need, because restic waits until
 * its relay has closed standard error, and the engine waits until nothing holds the output open.
 */
const RELAY_SCRIPT = 'cat <&3 4>&- 2>/dev/null & exec cat >&4';
/**
 * The start of every restic command in the helper. Its cache lasts for the passes of one backup. The connections are
 * limited because each holds a pack in memory, here and on the node. GOGC restores Go's default: restic would collect
 * garbage twice as often, which takes a tenth of its time on many small files.
 */
const RESTIC_COMMAND = [
  ...['env', `TMPDIR=${HELPER_TMP}`, `RESTIC_CACHE_DIR=${HELPER_TMP}/cache`, 'RESTIC_PROGRESS_FPS=2', 'GOGC=100'],
  ...['sh', '-c', START_SCRIPT, 'restic', '--insecure-no-password', '--json'],
  ...['-o', 'rest.connections=3', '-o', 'rclone.connections=3'],
  // The store has its own deadlines. restic would give up on a pack that takes five minutes to reach a slow store.
  '--stuck-request-timeout=24h',
];
const RELAY_FLAGS = ['--repo=rclone:', '-o', 'rclone.program=sh', '-o', `rclone.args=-c '${RELAY_SCRIPT}'`];
const PROBE_SCRIPT = `restic version; ${IDENTIFY_SCRIPT}`;
const MIN_MINOR_VERSION = 18;
const STORE_POLL_MS = 500;
const MAX_ERRORS = 20;
const MAX_ERROR_LENGTH = 500;
/** The time limit for work during which restic reports no progress. */
const SILENT_WORK_MS = 7 * 86_400_000;

export interface ResticNode {
  readonly helpers: HelperContainers;
  readonly stallMs: number;
  /** Whether the node shares this host, so that guarding the store against it would be pointless. */
  readonly isThisHost: boolean;
}

export interface RunOptions {
  readonly signal: AbortSignal;
  readonly onStall?: ((message: string) => void) | undefined;
}

export interface ResticRunOptions extends RunOptions {
  readonly files: RepositoryFiles;
  /** Set for a command that reports no progress. */
  readonly isSilent?: boolean;
  /** Receives each status and the summary. */
  readonly onReport?: (report: UnknownMap) => void;
  /** Receives each error, and returns true if it is harmless. */
  readonly isHarmless?: (message: string, item: string) => boolean;
}

export interface ResticResult {
  readonly exitCode: number;
  /** The first errors that were not harmless. */
  readonly errors: readonly string[];
  /** The message with which restic exited, if it failed. */
  readonly exitMessage: string;
  readonly summary: UnknownMap | null;
}

interface Mount {
  readonly location: PayloadLocation;
  readonly access: 'read' | 'write';
  readonly capabilities: readonly string[];
}

interface Started {
  readonly session: DataSession;
  readonly socketFolder: SocketFolder | null;
  /** Whether the container can reach a Unix socket in `socketFolder`. */
  readonly hasSocket: boolean;
}

/**
 * For each node, the helper image whose restic has passed the version check. `hasSocket` is null until a socket was
 * tried.
 */
const checkedImages = new WeakMap<HelperContainers, { readonly image: string; readonly hasSocket: boolean | null }>();

async function startContainer(
  { helpers }: ResticNode,
  { location, access, capabilities }: Mount,
  offersSocket: boolean,
  signal: AbortSignal,
): Promise<Started> {
  await helpers.removeAbandoned();
  const image = await helpers.image.ensure('restic');
  const checked = checkedImages.get(helpers)?.image === image ? checkedImages.get(helpers) : undefined;
  // The socket only saves time, so a state directory that is full is no error.
  const socketFolder =
    offersSocket && checked?.hasSocket !== false ? await createSocketFolder().catch(() => null) : null;
  const binds = [toBind(location, TREE_ROOT, access), ...(socketFolder ? [socketFolder.bind] : [])];
  let session: DataSession | undefined;
  try {
    session = await helpers.openData({ image, binds, capabilities, workDir: TREE_ROOT }, signal);
    if (checked && (checked.hasSocket !== null || !socketFolder))
      return { session, socketFolder, hasSocket: checked.hasSocket === true };
    const output = (await session.run({ command: ['sh', '-c', PROBE_SCRIPT], signal })).stdout.toString();
    const [, major, minor] = /^restic (\d+)\.(\d+)/.exec(output) ?? [];
    if (!(Number(major) > 0 || Number(minor) >= MIN_MINOR_VERSION))
      throw helpers.image.createFault(`it cannot run restic 0.${MIN_MINOR_VERSION} or newer`);
    const hasSocket = socketFolder !== null && output.endsWith(`\n${socketFolder.identity}`);
    checkedImages.set(helpers, { image, hasSocket: socketFolder && hasSocket });
    return { session, socketFolder, hasSocket };
  } catch (error) {
    await socketFolder?.dispose();
    await session?.remove(true);
    throw error;
  }
}

/**
 * Ignores a failed start with the socket's folder, since the engine may be unable to mount the state directory. If the
 * data's mount was the cause, the next attempt, without the socket, reports it.
 */
function ignoreMountRefusal(error: unknown): null {
  if (error instanceof Fault && (error.code === 'ENGINE_REFUSED' || error.data['reason'] === 'mount-missing'))
    return null;
  throw error;
}

export class ResticHelper {
  /** Names the mounted volume or folder in messages, for example "the volume data". */
  readonly displayName: string;
  readonly #session: DataSession;
  #socketFolder: SocketFolder | null;
  readonly #hasSocket: boolean;
  readonly #stallMs: number;
  readonly #verb: string;

  /** Returns an `obstacle` with the reason if restic cannot run on the node. */
  static async open(
    node: ResticNode,
    mount: Mount,
    signal: AbortSignal,
  ): Promise<ResticHelper | { readonly obstacle: string }> {
    try {
      const local = node.isThisHost && (await startContainer(node, mount, true, signal).catch(ignoreMountRefusal));
      return new ResticHelper(local || (await startContainer(node, mount, false, signal)), mount, node.stallMs);
    } catch (error) {
      const isRefused = error instanceof Fault && ['HELPER_IMAGE_UNAVAILABLE', 'ENGINE_REFUSED'].includes(error.code);
      if (isRefused) return { obstacle: error.message };
      throw error;
    }
  }

  private constructor({ session, socketFolder, hasSocket }: Started, { location, access }: Mount, stallMs: number) {
    this.#session = session;
    this.#socketFolder = socketFolder;
    this.#hasSocket = hasSocket;
    this.displayName = describePayloadLocation(location);
    this.#stallMs = stallMs;
    this.#verb = access === 'read' ? 'reading' : 'writing';
  }

  /** Throws the store's error if there is one, and ARCHIVE_DAMAGED if restic failed after it met a damaged file. */
  async runRestic(args: readonly string[], options: ResticRunOptions): Promise<ResticResult> {
    const bridge = new RestBridge(options.files);
    const signal = AbortSignal.any([options.signal, bridge.failure]);
    const output = new ResticOutput(options);
    let activity = Promise.withResolvers<void>();
    const onErrorLine = (line: string): void => {
      if (output.add(line)) activity.resolve();
    };
    // Waiting for the store does not count as a stall, because the store has its own time limits.
    const storeWatch = setInterval(
      () => bridge.isBusy && activity.resolve(),
      Math.min(STORE_POLL_MS, this.#stallMs / 4),
    );
    let child: HelperProcess | undefined;
    try {
      const socket = this.#hasSocket ? await this.#socketFolder?.listen(bridge) : undefined;
      const command = [...RESTIC_COMMAND, ...(socket ? [`--repo=${socket}`] : RELAY_FLAGS), ...args];
      child = await this.#session.spawn({ command, signal, hasInput: true, onErrorLine });
      if (socket) child.stdout.resume();
      else bridge.serveStream(joinStreams(child));
      bridge.onRequest = () => activity.resolve();
      let exitCode: number | undefined;
      void child.exited.then((exit) => {
        ({ exitCode } = exit);
        activity.resolve();
      });
      while (exitCode === undefined) {
        // restic is silent after the summary of a restore, while it verifies the files.
        if (options.isSilent || output.summary) await this.#awaitProgress(activity.promise, SILENT_WORK_MS);
        else await this.#awaitProgress(activity.promise, this.#stallMs, options.onStall);
        activity = Promise.withResolvers<void>();
      }
      if (signal.aborted) throw toAbortFault(signal);
      const failure = child.findFailure();
      if (failure) throw failure;
      const { errors, exitMessage, summary } = output;
      if (exitCode !== 0 && bridge.hasFoundDamage)
        throw new Fault(
          'ARCHIVE_DAMAGED',
          `${options.files.url} has a missing or damaged file: ${errors[0] ?? exitMessage}`,
        );
      return { exitCode, errors, exitMessage, summary };
    } finally {
      clearInterval(storeWatch);
      await child?.kill();
      bridge.close();
      await bridge.drain();
    }
  }

  /** Passes on what a command prints, and gives up if it stalls. */
  async read(
    command: readonly string[],
    { signal, onStall }: RunOptions,
    onOutput: (chunk: Buffer) => void,
    isHarmless?: (line: string) => boolean,
  ): Promise<void> {
    const output = this.stream(command, signal, isHarmless);
    for await (const chunk of streamWithStallTimeout(output, this.#stallMs, this.#activity, onStall)) onOutput(chunk);
  }

  /** Runs a command in the data's folder. Throws PAYLOAD_FAILED if it fails with an error that is not harmless. */
  async *stream(
    command: readonly string[],
    signal: AbortSignal,
    isHarmless: (line: string) => boolean = () => false,
  ): AsyncGenerator<Buffer> {
    let firstError: string | undefined;
    let hasHarmless = false;
    const onErrorLine = (line: string): void => {
      if (isHarmless(line)) hasHarmless = true;
      else firstError ??= line.slice(0, MAX_ERROR_LENGTH);
    };
    const child = await this.#session.spawn({ command, signal, onErrorLine });
    try {
      child.stdin.end();
      yield* child.stdout as AsyncIterable<Buffer>;
      const { exitCode } = await child.exited;
      if (signal.aborted) throw toAbortFault(signal);
      if (exitCode === 0 || (exitCode === 1 && hasHarmless && firstError === undefined)) return;
      const reason = firstError ?? `${command[0]} exited with code ${exitCode}`;
      throw child.findFailure() ?? new Fault('PAYLOAD_FAILED', `${this.#activity} failed: ${reason}`);
    } finally {
      await child.kill();
    }
  }

  /** Writes all dirty pages of the data's file system to its disk. */
  sync(options: RunOptions): Promise<void> {
    return this.read(['sync', '-f', TREE_ROOT], options, () => {});
  }

  /** Writes a list of patterns into the container, and returns its path there. */
  async writePatterns(patterns: Iterable<string>, signal: AbortSignal): Promise<string> {
    const path = `${HELPER_TMP}/patterns`;
    const stdin = Buffer.from([...patterns].join('\n'));
    const { exitCode, stderr } = await this.#session.run({ command: ['dd', `of=${path}`], stdin, signal });
    if (exitCode !== 0) throw new Fault('PAYLOAD_FAILED', `${this.#activity} failed: ${stderr.trim()}`);
    return path;
  }

  /** Ends every program in the container. */
  async remove(hasFailed: boolean): Promise<void> {
    const socketFolder = this.#socketFolder;
    this.#socketFolder = null;
    await this.#session.remove(hasFailed).finally(() => socketFolder?.dispose());
  }

  get #activity(): string {
    return `${this.#verb} ${this.displayName}`;
  }

  #awaitProgress(progress: Promise<void>, limitMs: number, onStall?: (message: string) => void): Promise<void> {
    return withStallTimeout(progress, limitMs, this.#activity, onStall);
  }
}

export const describeFailure = ({ exitCode, errors, exitMessage }: ResticResult): string =>
  errors.slice(0, 3).join('; ') || exitMessage || `restic exited with code ${exitCode}`;

/** Reads the lines of `restic --json`. */
class ResticOutput {
  readonly errors: string[] = [];
  exitMessage = '';
  summary: UnknownMap | null = null;
  readonly #options: ResticRunOptions;
  #lastProgress = '';

  constructor(options: ResticRunOptions) {
    this.#options = options;
  }

  /** Returns whether the line shows progress. restic repeats its status while a read hangs. */
  add(line: string): boolean {
    const report = parseJsonMap(line);
    switch (report?.['message_type']) {
      case 'status': {
        this.#options.onReport?.(report);
        const before = this.#lastProgress;
        this.#lastProgress = JSON.stringify({ ...report, seconds_elapsed: 0, seconds_remaining: 0 });
        return before !== this.#lastProgress;
      }
      case 'summary':
        this.summary = report;
        this.#options.onReport?.(report);
        return true;
      case 'exit_error':
        this.exitMessage = String(report['message']).slice(0, MAX_ERROR_LENGTH);
        return true;
      case 'error':
        this.#addError(String(getAt(report, ['error', 'message'])), String(report['item']));
        return true;
      default:
        if (report === null && line.trim() !== '') this.#addError(line, '');
        return true;
    }
  }

  #addError(message: string, item: string): void {
    if (!this.#options.isHarmless?.(message, item) && this.errors.length < MAX_ERRORS)
      this.errors.push(message.slice(0, MAX_ERROR_LENGTH));
  }
}

/**
 * Joins the input and output of the helper's command into one stream. Errors of that stream are ignored, because the
 * command's exit reports them.
 */
function joinStreams({ stdin, stdout }: HelperProcess): Duplex {
  const joined = new Duplex({
    read: () => void stdout.resume(),
    // HTTP/2 writes a reply as many small frames at once.
    writev(chunks, done) {
      stdin.cork();
      for (const [index, { chunk }] of chunks.entries())
        stdin.write(chunk, index === chunks.length - 1 ? () => done() : undefined);
      stdin.uncork();
    },
  });
  stdout.once('end', () => joined.push(null));
  stdout.on('data', (chunk: Buffer) => {
    if (!joined.push(chunk)) stdout.pause();
  });
  return joined.on('error', () => {});
}
