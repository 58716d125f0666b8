// Transfers a volume or folder by running GNU tar in a temporary container with no network, no logging and minimal
// capabilities. The container is always removed, even after cancellation.

import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import type { ApiClient } from '../../docker/api/client.ts';
import { classifyEngineError } from '../../docker/engine-errors.ts';
import { helperLabel, helperOwnerLabel, removeHelper } from '../../docker/helper/temporary-container.ts';
import type { Programs } from '../../process/run.ts';
import type { HelperCommands } from '../data-mover.ts';
import {
  buildTarCreateArguments,
  buildTarExtractArguments,
  readTar,
  TAR_ENVIRONMENT,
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
const REMOVE_TIMEOUT_MS = 30_000;
const COMMAND_TIMEOUT_MS = 6 * 60 * 60_000;
const POLL_MS = 50;

/** Reading other users' files needs DAC_READ_SEARCH, and reading `trusted.*` attributes needs SYS_ADMIN. */
const READ_CAPABILITIES = ['DAC_READ_SEARCH', 'SYS_ADMIN'];
const WRITE_CAPABILITIES = ['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID', 'MKNOD', 'SETFCAP'];

export function openHelperContainerTransport(options: {
  readonly programs: Programs;
  readonly client: ApiClient;
  /** The complete environment for the docker CLI. */
  readonly env: Readonly<Record<string, string>>;
  /** An image that contains GNU tar. It is never pulled. */
  readonly image: string | null;
  /** Provides the image for all that `image` cannot do. Returns null if there is none. */
  readonly ensureNodeImage: () => Promise<string | null>;
  /** Identifies this process in a container label, so that its helper containers can be removed after a crash. */
  readonly owner: string;
  readonly stallMs: number;
}): PayloadTransport & HelperCommands & { removeAbandoned(): Promise<void> } {
  const { programs, client, env, stallMs } = options;
  /** The images for tar and for other programs, as the last checks have selected them. */
  let image = options.image;
  let commandImage = options.image;
  /** The containers that could not be removed because the connection was lost. They may still be running. */
  const abandoned = new Set<string>();
  const gnuTarByImage = new Map<string, boolean>();
  let hasCommands = false;

  function buildRunArguments(
    name: string,
    location: PayloadLocation | null,
    mode: 'read' | 'write',
    capabilities: readonly string[],
    program = 'tar',
    imageName = program === 'tar' ? image : commandImage,
    source?: PayloadLocation,
  ): string[] {
    return [
      'run',
      `--name=${name}`,
      `--label=${helperLabel}=payload`,
      `--label=${helperOwnerLabel}=${options.owner}`,
      '--rm',
      '--sig-proxy=false',
      // Otherwise the engine leaves TLS's closing message unread, so it resets the connection and drops unsent output.
      '--interactive',
      '--pull=never',
      '--network=none',
      // A log driver would store a copy of the whole tar stream.
      '--log-driver=none',
      '--user=0:0',
      // Under userns-remap, only the host's root can read every file and keep every owner.
      '--userns=host',
      `--workdir=${source ? SOURCE_MOUNT_POINT : '/'}`,
      '--read-only',
      '--security-opt=no-new-privileges',
      '--security-opt=label=disable',
      '--cap-drop=ALL',
      ...capabilities.map((capability) => `--cap-add=${capability}`),
      ...Object.entries(TAR_ENVIRONMENT).map(([key, value]) => `--env=${key}=${value}`),
      ...(location === null ? [] : [`--mount=${formatMount(location, mode)}`]),
      ...(source ? [`--mount=${formatMount(source, 'read', SOURCE_MOUNT_POINT)}`] : []),
      `--entrypoint=${program}`,
      imageName ?? '',
    ];
  }

  const newName = (): string => `windlass-payload-${randomUUID()}`;
  const start = (args: readonly string[], signal: AbortSignal) =>
    programs.spawnStream({ program: 'docker', args, cwd: '/', env, signal });

  /** Waits until the container no longer exists, because it blocks the removal of its volume. */
  async function remove(name: string): Promise<void> {
    const signal = AbortSignal.timeout(REMOVE_TIMEOUT_MS);
    while (await removeHelper(client, name, signal)) await pause(POLL_MS, undefined, { signal }).catch(() => {});
  }

  async function removeAbandoned(): Promise<void> {
    for (const name of abandoned) {
      await remove(name);
      abandoned.delete(name);
    }
  }

  /** The docker CLI reports a lost connection as a failure of its command, so the removal's error takes precedence then. */
  async function removeAfterUse(name: string, hasFailed: boolean): Promise<void> {
    try {
      await remove(name);
    } catch (error) {
      abandoned.add(name);
      if (!hasFailed || (error instanceof Fault && isEngineUnavailable(error.code))) throw error;
    }
  }

  async function runToEnd(name: string, args: readonly string[], signal: AbortSignal, deadlineMs: number) {
    let hasFailed = false;
    try {
      const result = await programs.run({ program: 'docker', args, cwd: '/', env, signal, deadlineMs });
      if (result.exitCode === 125) throw classifyEngineError(result.stderr, 'ENGINE_REFUSED', { exitCode: 125 });
      return result;
    } catch (error) {
      hasFailed = true;
      throw error;
    } finally {
      await removeAfterUse(name, hasFailed);
    }
  }

  async function hasGnuTar(candidate: string, id: string, signal: AbortSignal): Promise<boolean> {
    const cached = gnuTarByImage.get(id);
    if (cached !== undefined) return cached;
    const name = newName();
    const args = [...buildRunArguments(name, null, 'read', [], 'tar', candidate), '--version'];
    const { exitCode, stdout } = await runToEnd(name, args, signal, PROBE_TIMEOUT_MS);
    const isGnuTar = exitCode === 0 && stdout.includes('GNU tar');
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
    await removeAbandoned();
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

  /** Returns the program's error output if it fails, or null. */
  async function runCommand(
    location: PayloadLocation | null,
    [program, ...operands]: readonly [string, ...string[]],
    signal: AbortSignal,
  ): Promise<string | null> {
    const name = newName();
    const args = [...buildRunArguments(name, location, 'write', ['DAC_OVERRIDE', 'FOWNER'], program), ...operands];
    const { exitCode, stderr } = await runToEnd(name, args, signal, COMMAND_TIMEOUT_MS);
    return exitCode === 0 ? null : stderr.trim().slice(0, 500) || `${program} exited with code ${exitCode}`;
  }

  async function canRunCommands(signal: AbortSignal): Promise<boolean> {
    const builtIn = await options.ensureNodeImage().catch(ignoreCodes('HELPER_IMAGE_UNAVAILABLE'));
    commandImage = builtIn ?? image;
    if (builtIn !== null) return true;
    hasCommands ||=
      (await runCommand(null, ['find', '/', '-maxdepth', '0'], signal)) === null &&
      (await runCommand(null, ['sync', '-f', '/proc'], signal)) === null;
    return hasCommands;
  }

  function throwIfFailed(action: string, location: PayloadLocation, failure: string | null): void {
    if (failure !== null)
      throw new Fault('PAYLOAD_FAILED', `cannot ${action} ${describePayloadLocation(location)}: ${failure}`);
  }

  return {
    kind: 'helper-container',
    fidelity: 'exact',
    removeAbandoned,
    findObstacle: (_location, { signal }) => findImageObstacle(signal),
    async findCommandObstacle(signal) {
      const obstacle = await findImageObstacle(signal);
      if (obstacle !== null) return obstacle;
      return (await canRunCommands(signal)) ? null : `the helper image ${image} cannot run \`find\` and \`sync -f\``;
    },
    async clear(location, signal) {
      // The `find` of BusyBox may lack `-delete`.
      const command = [
        'find',
        MOUNT_POINT,
        '-mindepth',
        '1',
        '-maxdepth',
        '1',
        '-exec',
        'rm',
        '-rf',
        '{}',
        '+',
      ] as const;
      throwIfFailed('clear', location, await runCommand(location, command, signal));
    },
    openPair: (source, target, signal) => ({
      target: MOUNT_POINT,
      async run([program, ...operands]) {
        const name = newName();
        const start = buildRunArguments(name, target, 'write', WRITE_CAPABILITIES, program, commandImage, source);
        const { exitCode, stdout, stderr } = await runToEnd(name, [...start, ...operands], signal, COMMAND_TIMEOUT_MS);
        const failure = stderr.trim().slice(0, 500) || `${program} exited with code ${exitCode}`;
        throwIfFailed(`run \`${program}\` in`, source, exitCode === 0 ? null : failure);
        return stdout;
      },
    }),
    async flush(location, signal) {
      // An image with nothing but tar can stage data, but is never used for a switch.
      if (!(await canRunCommands(signal))) return;
      throwIfFailed('sync', location, await runCommand(location, ['sync', '-f', MOUNT_POINT], signal));
    },
    async *read(location, { signal, exclude, allowChanging, hasLargeRecords, onChanged, onNotCaptured, onStall }) {
      const name = newName();
      let hasFailed = false;
      try {
        const create = buildTarCreateArguments(MOUNT_POINT, exclude, getPayloadFile(location), hasLargeRecords);
        const helper = await start(
          [...buildRunArguments(name, location, 'read', READ_CAPABILITIES), ...create],
          signal,
        );
        yield* readTar(helper, {
          signal,
          allowChanging,
          onChanged,
          displayName: describePayloadLocation(location),
          stallMs,
          onNotCaptured,
          onStall,
        });
      } catch (error) {
        hasFailed = true;
        throw mapDockerError(error);
      } finally {
        await removeAfterUse(name, hasFailed);
      }
    },
    async write(location, tar, { signal, hasTrustedAttributes }) {
      const name = newName();
      let hasFailed = false;
      const capabilities = hasTrustedAttributes ? [...WRITE_CAPABILITIES, 'SYS_ADMIN'] : WRITE_CAPABILITIES;
      try {
        const extract = buildTarExtractArguments(MOUNT_POINT);
        const helper = await start([...buildRunArguments(name, location, 'write', capabilities), ...extract], signal);
        await writeTar(helper, tar, {
          signal,
          displayName: describePayloadLocation(location),
          folder: getPayloadHostPath(location),
          stallMs,
        });
      } catch (error) {
        hasFailed = true;
        throw mapDockerError(error);
      } finally {
        await removeAfterUse(name, hasFailed);
      }
    },
  };
}

/** Separates failures of `docker run` itself (exit codes 125 and 137) from those of tar. */
function mapDockerError(error: unknown): unknown {
  if (!(error instanceof Fault) || (error.code !== 'PAYLOAD_FAILED' && error.code !== 'PAYLOAD_NO_SPACE')) return error;
  const { exitCode, complaints } = error.data;
  if (exitCode === 137) return new Fault('PAYLOAD_FAILED', 'the helper container was killed', { data: { exitCode } });
  if (exitCode !== 125 || !Array.isArray(complaints)) return error;
  return classifyEngineError(complaints.join('\n'), 'ENGINE_REFUSED', { exitCode });
}

/** Formats the value of `--mount`, which the docker CLI parses as CSV. */
function formatMount(location: PayloadLocation, mode: 'read' | 'write', target = MOUNT_POINT): string {
  const quoteField = (text: string): string => (/[",\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text);
  const fields =
    location.kind === 'volume'
      ? ['type=volume', `source=${location.name}`, `target=${target}`, 'volume-nocopy']
      : ['type=bind', `source=${location.path}`, `target=${target}`];
  return [...fields, ...(mode === 'read' ? ['readonly'] : [])].map(quoteField).join(',');
}
