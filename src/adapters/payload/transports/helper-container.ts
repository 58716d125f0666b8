// Transfers a volume or folder by running GNU tar in a helper container. The container is always removed, even after
// cancellation.

import { readAtMost } from '../../../core/async/read-at-most.ts';
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import { type ApiClient, toAbortFault } from '../../docker/api/client.ts';
import type { HelperBind, HelperSpec } from '../../docker/helper/container-request.ts';
import { type HelperContainers, isUnrunnable } from '../../docker/helper/helper-containers.ts';
import type { HelperProcess, ProcessOptions } from '../../docker/helper/helper-process.ts';
import type { HelperCommands } from '../data-mover.ts';
import {
  buildTarCreateArguments,
  buildTarExtractArguments,
  NO_ATTRIBUTES_WARNING,
  readTar,
  writeTar,
} from '../tar-command.ts';
import {
  describePayloadLocation,
  getPayloadFile,
  getPayloadHostPath,
  type PayloadLocation,
  type PayloadTransport,
} from './transport.ts';

const MOUNT_POINT = '/payload';
const SOURCE_MOUNT_POINT = '/source';
const PROBE_TIMEOUT_MS = 60_000;
const COMMAND_TIMEOUT_MS = 6 * 60 * 60_000;
const MAX_OUTPUT_BYTES = 64 * 1024 * 1024;
const EXIT_KILLED = 137;

/** Reading other users' files needs DAC_READ_SEARCH, and reading `trusted.*` attributes needs SYS_ADMIN. */
export const READ_CAPABILITIES = ['DAC_READ_SEARCH', 'SYS_ADMIN'];
/** Without MKNOD, nothing can create a device node. */
export const WRITE_CAPABILITIES = ['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID', 'SETFCAP'];

type Command = readonly [string, ...string[]];

export type HelperTransport = PayloadTransport & HelperCommands;

export const toBind = (location: PayloadLocation, target: string, access: 'read' | 'write'): HelperBind => ({
  ...(location.kind === 'volume' ? { source: location.name, isVolume: true } : { source: location.path }),
  target,
  readOnly: access === 'read',
});

export function openHelperContainerTransport(options: {
  readonly helpers: HelperContainers;
  readonly client: ApiClient;
  /** An image that contains GNU tar. It is never pulled. */
  readonly image: string | null;
  /**
   * Provides the built-in helper image, or null if there is none. That image runs tar if `image` cannot, and is the
   * first choice for all other programs.
   */
  readonly ensureNodeImage: () => Promise<string | null>;
  readonly stallMs: number;
}): HelperTransport {
  const { helpers, client, stallMs } = options;
  /** `image` runs tar, and `commandImage` runs other programs. `selectImage` and `canRunCommands` update them. */
  let image = options.image ?? '';
  let commandImage = image;
  const gnuTarByImage = new Map<string, boolean>();
  let hasCommands = false;

  /** Starts a helper container and passes on what `use` yields. The container is removed even if `use` fails. */
  async function* withHelper<T>(
    spec: HelperSpec,
    processOptions: ProcessOptions,
    use: (child: HelperProcess) => AsyncIterable<T>,
  ): AsyncGenerator<T> {
    const child = await helpers.spawn(spec, processOptions);
    let hasFailed = false;
    try {
      yield* use(child);
    } catch (error) {
      hasFailed = true;
      const { signal } = processOptions;
      throw signal.aborted ? toAbortFault(signal) : (child.findFailure() ?? explainKill(error));
    } finally {
      await child.remove(hasFailed);
    }
  }

  /**
   * Streams what the command prints in a helper container. `subject` says what the command does, such as "sync the
   * volume data". If the command fails, the error reads "cannot SUBJECT: REASON".
   */
  const streamCommand = (
    spec: HelperSpec,
    command: Command,
    subject: string,
    signal: AbortSignal,
  ): AsyncGenerator<Buffer> =>
    withHelper(spec, { command, signal }, async function* (child) {
      child.stdin.end();
      yield* child.stdout as AsyncIterable<Buffer>;
      const { exitCode } = await child.exited;
      if (exitCode === 0) return;
      const stderr = child.stderr();
      const reason = stderr.trim().slice(0, 500) || `${command[0]} exited with code ${exitCode}`;
      throw new Fault('PAYLOAD_FAILED', `cannot ${subject}: ${reason}`, { data: { exitCode, stderr } });
    });

  async function runCommand(
    spec: HelperSpec,
    command: Command,
    subject: string,
    cancel: AbortSignal,
    timeoutMs = COMMAND_TIMEOUT_MS,
  ): Promise<string> {
    const signal = AbortSignal.any([cancel, AbortSignal.timeout(timeoutMs)]);
    const output = await readAtMost(streamCommand(spec, command, subject, signal), MAX_OUTPUT_BYTES);
    if (output === null)
      throw new Fault('PAYLOAD_FAILED', `cannot ${subject}: it printed more than ${MAX_OUTPUT_BYTES} bytes`);
    return output.toString();
  }

  /** Returns what the command prints, or null if the command does not work in the image `candidate`. */
  const probe = (candidate: string, command: Command, signal: AbortSignal): Promise<string | null> =>
    runCommand(
      { image: candidate, binds: [], capabilities: [] },
      command,
      `run \`${command[0]}\``,
      signal,
      PROBE_TIMEOUT_MS,
    ).catch((error: unknown) => (isUnrunnable(error) ? null : ignoreCodes('PAYLOAD_FAILED')(error)));

  async function hasGnuTar(candidate: string, id: string, signal: AbortSignal): Promise<boolean> {
    const isGnuTar =
      gnuTarByImage.get(id) ?? (await probe(candidate, ['tar', '--version'], signal))?.includes('GNU tar') ?? false;
    gnuTarByImage.set(id, isGnuTar);
    return isGnuTar;
  }

  async function selectImage(name: string | null, signal: AbortSignal): Promise<string | null> {
    if (name === null) return 'no helper image is configured';
    const path = `/images/${encodeURIComponent(name)}/json`;
    const { status, body } = await client.send({ method: 'GET', path, accept: [404], signal });
    if (status === 404) return `the helper image ${name} is not present on the Docker engine`;
    const { Id: id } = JSON.parse(body.toString('utf8')) as { Id: string };
    if (!(await hasGnuTar(name, id, signal))) return `the helper image ${name} has no GNU tar`;
    image = name;
    return null;
  }

  async function findImageObstacle(signal: AbortSignal): Promise<string | null> {
    await helpers.removeAbandoned();
    const obstacle = await selectImage(options.image, signal);
    if (obstacle === null) return null;
    try {
      const fallback = await options.ensureNodeImage();
      return fallback === null ? obstacle : await selectImage(fallback, signal);
    } catch (error) {
      if (error instanceof Fault && error.code === 'HELPER_IMAGE_UNAVAILABLE') return error.message;
      throw error;
    }
  }

  async function canRunCommands(signal: AbortSignal): Promise<boolean> {
    const builtIn = await options.ensureNodeImage().catch(ignoreCodes('HELPER_IMAGE_UNAVAILABLE'));
    commandImage = builtIn ?? image;
    if (builtIn !== null) return true;
    hasCommands ||=
      (await probe(commandImage, ['find', '/', '-maxdepth', '0'], signal)) !== null &&
      (await probe(commandImage, ['sync', '-f', '/proc'], signal)) !== null;
    return hasCommands;
  }

  async function changeLocation(
    verb: string,
    location: PayloadLocation,
    command: Command,
    signal: AbortSignal,
  ): Promise<void> {
    const binds = [toBind(location, MOUNT_POINT, 'write')];
    const spec = { image: commandImage, binds, capabilities: ['DAC_OVERRIDE', 'FOWNER'] };
    await runCommand(spec, command, `${verb} ${describePayloadLocation(location)}`, signal);
  }

  const describeRun = ([program]: Command, location: PayloadLocation): string =>
    `run \`${program}\` in ${describePayloadLocation(location)}`;

  return {
    kind: 'helper-container',
    fidelity: 'exact',
    findObstacle: (_location, { signal }) => findImageObstacle(signal),
    async findCommandObstacle(signal) {
      const obstacle = await findImageObstacle(signal);
      if (obstacle !== null) return obstacle;
      return (await canRunCommands(signal)) ? null : `the helper image ${image} cannot run \`find\` and \`sync -f\``;
    },
    clear(location, signal) {
      // The `find` of BusyBox may lack `-delete`.
      const depth = ['-mindepth', '1', '-maxdepth', '1'];
      return changeLocation(
        'clear',
        location,
        ['find', MOUNT_POINT, ...depth, '-exec', 'rm', '-rf', '{}', '+'],
        signal,
      );
    },
    openPair: (source, target, signal, keepsAttributes = false) => ({
      target: MOUNT_POINT,
      run(command) {
        const binds = [
          ...(target ? [toBind(target, MOUNT_POINT, 'write')] : []),
          toBind(source, SOURCE_MOUNT_POINT, 'read'),
        ];
        // MKNOD is added, because the excluded paths that a restore keeps may include device nodes.
        // Without SYS_ADMIN, `cp` would silently drop their `trusted.*` and `security.*` attributes.
        const capabilities = [...WRITE_CAPABILITIES, 'MKNOD', ...(keepsAttributes ? ['SYS_ADMIN'] : [])];
        const spec = { image: commandImage, binds, capabilities, workDir: SOURCE_MOUNT_POINT };
        return runCommand(spec, command, describeRun(command, source), signal);
      },
    }),
    stream(location, command, signal) {
      const binds = [toBind(location, SOURCE_MOUNT_POINT, 'read')];
      const spec = { image: commandImage, binds, capabilities: ['DAC_READ_SEARCH'], workDir: SOURCE_MOUNT_POINT };
      return streamCommand(spec, command, describeRun(command, location), signal);
    },
    async flush(location, signal) {
      // An image with nothing but tar cannot run `sync`. Skipping the flush is safe, because such an image only unpacks
      // data into a staging location, and is never used to replace live data.
      if (await canRunCommands(signal)) await changeLocation('sync', location, ['sync', '-f', MOUNT_POINT], signal);
    },
    read(location, { exclude, hasLargeRecords, ...readOptions }) {
      const spec = { image, binds: [toBind(location, MOUNT_POINT, 'read')], capabilities: READ_CAPABILITIES };
      const create = buildTarCreateArguments(MOUNT_POINT, exclude, getPayloadFile(location), hasLargeRecords);
      return withHelper(
        spec,
        { command: ['tar', ...create], signal: readOptions.signal, harmlessLine: NO_ATTRIBUTES_WARNING },
        (child) => readTar(child, { ...readOptions, displayName: describePayloadLocation(location), stallMs }),
      );
    },
    async write(location, tar, { signal, needsAdmin }) {
      const capabilities = needsAdmin ? [...WRITE_CAPABILITIES, 'SYS_ADMIN'] : WRITE_CAPABILITIES;
      const spec = { image, binds: [toBind(location, MOUNT_POINT, 'write')], capabilities };
      const command = ['tar', ...buildTarExtractArguments(MOUNT_POINT)];
      const [displayName, folder] = [describePayloadLocation(location), getPayloadHostPath(location)];
      const writing = withHelper(spec, { command, signal, hasInput: true }, async function* (child) {
        yield await writeTar(child, tar, { signal, displayName, folder, stallMs });
      });
      await Array.fromAsync(writing);
    },
  };
}

function explainKill(error: unknown): unknown {
  if (!(error instanceof Fault) || error.data['exitCode'] !== EXIT_KILLED) return error;
  return new Fault('PAYLOAD_FAILED', 'the helper container was killed', { data: { exitCode: EXIT_KILLED } });
}
