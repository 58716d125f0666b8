// Reads and restores the data of volumes and folders through the first usable transport.

import { statfs } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { raceAbort } from '../../core/async/race.ts';
import { readAtMost } from '../../core/async/read-at-most.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import type { DataLocation, DataMover } from '../../ports/data-mover.ts';
import type {
  FingerprintPayloadOptions,
  HeldPayload,
  PayloadFacts,
  PayloadFingerprint,
  PayloadReading,
  PayloadSource,
  Payloads,
  PayloadTarget,
  PayloadWritten,
  ReadCheckOptions,
  ReadPayloadOptions,
  StagedPayload,
  StagePayloadOptions,
  WritePayloadOptions,
} from '../../ports/payloads.ts';
import type { OpenCaptureOptions, StoredTree, TreeCapture } from '../../ports/trees.ts';
import { openApiClient, toAbortFault } from '../docker/api/client.ts';
import { buildDockerEnvironment, type EngineHost, type Environment } from '../docker/api/endpoint.ts';
import type { EngineLayout } from '../docker/engine-layout.ts';
import { HelperContainers } from '../docker/helper/helper-containers.ts';
import { HelperImage } from '../docker/helper/helper-image.ts';
import { getStateDirectory } from '../files/disk-calls.ts';
import type { Programs } from '../process/run.ts';
import type { ResticHelper } from '../restic/node/restic-helper.ts';
import { findUnreadableEntry, findUnreadableInHelper, findUnwritablePath } from './access-checks.ts';
import type { DataHost } from './data-host.ts';
import { openDataMover } from './data-mover.ts';
import { locateFile, locateFolder, resolveWithin } from './folder-location.ts';
import { gatePrograms } from './gated-programs.ts';
import { removeOrphanedHelpers } from './helper-cleanup.ts';
import { openLocalDataHost } from './local-data-host.ts';
import { type FolderPair, findNamedFile, findNames } from './matching-paths.ts';
import { NodeRootSession } from './node-root-session.ts';
import { mapPayloadError, withFaults } from './payload-errors.ts';
import { openRemoteDataHost } from './remote-data-host.ts';
import { type FingerprintOptions, fingerprintFolder } from './staging/fingerprint-folder.ts';
import { holdReading } from './staging/hold-reading.ts';
import { FolderStager, STAGING_LIMITS } from './staging/stage-folder.ts';
import { STALL_TIMEOUT_MS, withStallTimeout } from './stall-timeout.ts';
import { createBackupValidator, TarMeter } from './tar-validation.ts';
import { openEngineApiTransport } from './transports/engine-api.ts';
import { openHelperContainerTransport } from './transports/helper-container.ts';
import { openHostPathTransport } from './transports/host-path.ts';
import {
  describePayloadLocation,
  getPayloadFile,
  getPayloadHostPath,
  type PayloadLocation,
  type PayloadTransport,
} from './transports/transport.ts';
import { openUnprivilegedDataHost } from './unprivileged-data-host.ts';
import { openVolumes } from './volumes.ts';
import { type TargetAccess, writePayload } from './write-payload.ts';
import { compressZstd } from './zstd-stream.ts';

export interface PayloadsOptions {
  readonly host: EngineHost;
  readonly environment?: Environment;
  readonly programs: Programs;
  /** An image on the engine that contains GNU tar. The node's helper image is used for whatever this one cannot do. */
  readonly helperImage: string | null;
  /** The node whose data is accessed. If it is absent, the engine shares this process's file system. */
  readonly node?: {
    readonly name: string;
    readonly helpers: HelperContainers;
    sharesFileSystem(): Promise<boolean>;
    readLayout(): Promise<EngineLayout>;
  };
  /** Identifies this process in a container label, so that its helper containers can be removed after a crash. */
  readonly owner?: string;
  /** The transports to try, in order. */
  readonly transports?: readonly Exclude<PayloadRecord['way'], 'memory'>[];
  /** How long a transfer may make no progress. Defaults to 15 minutes. */
  readonly stallMs?: number;
  /** Whether this process may read and chown any file. Defaults to whether its UID is 0. */
  readonly isRoot?: boolean;
}

const DEFAULT_TRANSPORTS = ['host-path', 'helper-container', 'engine-api'] as const;
const CALL_MS = 30_000;
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;
const UNDO_TIMEOUT_MS = 60_000;

export function openPayloads(options: PayloadsOptions): Payloads {
  const environment = options.environment ?? process.env;
  const { host } = options;
  const limits = { deadlineMs: CALL_MS, maxBytes: MAX_RESPONSE_BYTES, maxSockets: 8 };
  const client = openApiClient(host, limits);
  const volumes = openVolumes(client);
  const stager = new FolderStager(STAGING_LIMITS);
  const { programs, helperImage, owner = '' } = options;
  const env = buildDockerEnvironment(environment, host);
  const { stallMs = STALL_TIMEOUT_MS } = options;
  const isRoot = options.isRoot ?? process.getuid?.() === 0;
  const { node } = options;
  const isShared = async (): Promise<boolean> => (await node?.sharesFileSystem()) ?? true;
  const findOwnerBase = async () => (await node?.readLayout())?.ownerBase ?? null;
  // Returns the built-in helper image as a fallback for `helperImage`. If the node has a configured image, that is
  // `helperImage` itself, so there is no fallback.
  const ensureNodeImage = async (): Promise<string | null> =>
    node && !node.helpers.image.isConfigured ? node.helpers.image.ensure() : null;
  const docker = { programs: gatePrograms(programs, host), client, env, image: helperImage, owner, stallMs };
  const image = new HelperImage({ client, run: programs.run, node: LOCAL_NODE, configured: helperImage });
  const helpers = node?.helpers ?? new HelperContainers(client, image, owner, () => false);
  const helper = openHelperContainerTransport({ helpers, client, image: helperImage, ensureNodeImage, stallMs });
  const transportsByKind: Readonly<Record<(typeof DEFAULT_TRANSPORTS)[number], PayloadTransport>> = {
    'host-path': openHostPathTransport({
      programs,
      client,
      isRoot,
      isShared,
      stallMs,
    }),
    'helper-container': helper,
    'engine-api': openEngineApiTransport(docker),
  };
  const transports = (options.transports ?? DEFAULT_TRANSPORTS).map((kind) => transportsByKind[kind]);

  /**
   * The helper container in which restic is backing up each source. Scanning the source in that container is much
   * quicker than in a new one.
   */
  const captureHelpers = new WeakMap<PayloadSource, Pick<ResticHelper, 'stream'>>();
  const rootSession = node && new NodeRootSession(node.helpers);
  const mayTouchVolumes = isRoot && transports.includes(transportsByKind['host-path']);
  const openLocalHost = (signal: AbortSignal): DataHost =>
    openLocalDataHost({ client, programs, mayTouchVolumes }, signal);

  async function openHost(signal: AbortSignal): Promise<DataHost> {
    const local = openLocalHost(signal);
    if (!node || !rootSession) return local;
    const openHelperHost = (): DataHost => openRemoteDataHost(client, rootSession, signal);
    if (!(await isShared())) return openHelperHost();
    return isRoot || !(await node.helpers.image.isAvailable())
      ? local
      : openUnprivilegedDataHost(local, openHelperHost);
  }

  async function removeVolume(name: string, signal: AbortSignal): Promise<void> {
    await helpers.removeAbandoned();
    await volumes.remove(name, signal);
  }

  async function selectTransport(
    location: PayloadLocation,
    excludes: boolean,
    signal: AbortSignal,
    onStall?: (message: string) => void,
  ): Promise<PayloadTransport> {
    const obstacles: string[] = [];
    for (const transport of transports) {
      const checking = transport.findObstacle(location, { signal, excludes });
      const obstacle = await withStallTimeout(
        checking,
        stallMs,
        `checking access to ${describePayloadLocation(location)}`,
        onStall,
      );
      if (obstacle === null) return transport;
      obstacles.push(`${transport.kind}: ${obstacle}`);
    }
    throw new Fault('PAYLOAD_NO_WAY', `cannot access ${describePayloadLocation(location)} (${obstacles.join('; ')})`, {
      data: { obstacles },
    });
  }

  const withFolderTimeout = <T>(checking: Promise<T>, path: string, onStall?: (message: string) => void): Promise<T> =>
    withStallTimeout(checking, stallMs, `checking the folder ${path}`, onStall);

  async function locateVolume(
    name: string,
    signal: AbortSignal,
  ): Promise<{ location: PayloadLocation; createdAt: string }> {
    const volume = await volumes.find(name, signal);
    if (volume === null) {
      throw new Fault('PAYLOAD_MISSING', `volume ${name} does not exist`, { data: { volume: name } });
    }
    const { mountpoint, driver, driverOpts, createdAt } = volume;
    const liesAtMountpoint = driver === 'local' && driverOpts['device'] === undefined;
    return { location: { kind: 'volume', name, mountpoint, isAtMountpoint: liesAtMountpoint }, createdAt };
  }

  async function locateSource(
    source: PayloadSource,
    signal: AbortSignal,
    onStall?: (message: string) => void,
  ): Promise<{ location: PayloadLocation; createdAt: string }> {
    return source.kind === 'volume'
      ? await locateVolume(source.name, signal)
      : {
          location: await withFolderTimeout(
            (source.kind === 'file' ? locateFile : locateFolder)(await openHost(signal), source.path, source.within),
            source.path,
            onStall,
          ),
          createdAt: '',
        };
  }

  async function* readSourceTar(
    source: PayloadSource,
    { signal, exclude = [], allowChanging = false, onChanged, onStall }: ReadPayloadOptions,
    state: { transport: PayloadTransport | null; readonly notCaptured: string[] },
  ): AsyncGenerator<Buffer> {
    const { location, createdAt } = await locateSource(source, signal, onStall);
    const transport = await selectTransport(location, excludesPart(exclude), signal, onStall);
    state.transport = transport;
    const onNotCaptured = (message: string): void => void state.notCaptured.push(message);
    yield* transport.read(location, { signal, exclude, allowChanging, onChanged, onNotCaptured, onStall });
    await assertSameVolume(location, createdAt, signal);
  }

  /** Docker creates a missing volume when a container mounts it, so the data may have come from a new, empty volume. */
  async function assertSameVolume(location: PayloadLocation, createdAt: string, signal: AbortSignal): Promise<void> {
    if (location.kind === 'volume' && (await volumes.find(location.name, signal))?.createdAt !== createdAt)
      throw new Fault('PAYLOAD_MISSING', `${describePayloadLocation(location)} was removed while it was being read`);
  }

  async function openCapture(
    source: PayloadSource,
    captureOptions: OpenCaptureOptions,
  ): Promise<TreeCapture | { readonly obstacle: string }> {
    if (source.kind === 'file') return { obstacle: 'it is a single file' };
    const { location, createdAt } = await locateSource(source, captureOptions.signal);
    const { openTreeCapture } = await import('../restic/node/capture-tree.ts');
    const place = {
      location,
      ownerBase: await findOwnerBase(),
      share: (helper: Pick<ResticHelper, 'stream'> | null) =>
        void (helper ? captureHelpers.set(source, helper) : captureHelpers.delete(source)),
      assertSameData: (signal: AbortSignal) => assertSameVolume(location, createdAt, signal),
    };
    return await openTreeCapture({ helpers, stallMs, isThisHost: await isShared() }, place, captureOptions);
  }

  async function writeTree(
    tree: StoredTree,
    target: PayloadTarget,
    writeOptions: WritePayloadOptions,
  ): Promise<PayloadWritten> {
    const { restoreTree } = await import('../restic/node/restore-tree.ts');
    const isThisHost = await isShared();
    const restore = (from: StoredTree) =>
      restoreTree({ helpers, stallMs, isThisHost }, targets, from, target, writeOptions);
    if (isThisHost || tree.node === node?.name) return await restore(tree);
    const { withSingleSnapshot } = await import('../restic/node/single-snapshot.ts');
    return await withSingleSnapshot(programs, tree, writeOptions.signal, restore);
  }

  /** Returns the folder that the host's tar would read, or null if the source is a file or needs another transport. */
  async function findHostFolder(source: PayloadSource, { signal, exclude = [], onStall }: StagePayloadOptions) {
    if (source.kind === 'file') return null;
    const { location } = await locateSource(source, signal, onStall);
    const { kind } = await selectTransport(location, excludesPart(exclude), signal, onStall);
    if (kind !== 'host-path') return null;
    return {
      programs,
      root: getPayloadHostPath(location),
      exclude,
      displayName: describePayloadLocation(location),
      stallMs,
      onStall,
    };
  }

  async function stage(source: PayloadSource, stageOptions: StagePayloadOptions): Promise<StagedPayload | null> {
    const { signal } = stageOptions;
    // Missing or inaccessible data is only left unstaged here. The caller then reads the source directly, which reports
    // the error.
    const folder = await findHostFolder(source, stageOptions).catch(ignoreUnlessStalled);
    const staged = folder && (await withFaults(stager.stage(folder, stageOptions), signal));
    if (!staged) return null;
    const { tar, discard } = staged;
    return {
      discard,
      refresh: (signal) => withFaults(tar.refresh(signal), signal),
      update: (signal) => withFaults(tar.update(signal), signal),
      get sizeBytes() {
        return tar.sizeBytes;
      },
      read: (readOptions) =>
        read(source, readOptions, (_, { signal }, state) => {
          state.transport = transportsByKind['host-path'];
          state.notCaptured.push(...tar.notCaptured);
          return tar.read(signal);
        }),
    };
  }

  /**
   * Describes how to scan the source for a fingerprint, on this host or in a helper container. Returns null if neither
   * is possible, as when only the engine's archive API can read the source.
   */
  async function findScannedFolder(source: PayloadSource, scanOptions: FingerprintPayloadOptions) {
    const { signal, exclude = [], onStall, mayUseHelper, since, soughtNames, isBestEffort } = scanOptions;
    const { location } = await locateSource(source, signal, onStall);
    const { kind } = await selectTransport(location, excludesPart(exclude), signal, onStall);
    const displayName = describePayloadLocation(location);
    const folder = {
      programs,
      file: getPayloadFile(location),
      exclude,
      displayName,
      stallMs,
      onStall,
      since,
      soughtNames,
      isBestEffort,
    };
    if (kind === 'host-path') return { ...folder, root: getPayloadHostPath(location) };
    const open = mayUseHelper ? captureHelpers.get(source) : undefined;
    if (open) return { ...folder, root: '.', streamInHelper: open.stream.bind(open) };
    if (!mayUseHelper || kind !== 'helper-container' || (await helper.findCommandObstacle(signal)) !== null)
      return null;
    const streamInHelper: FingerprintOptions['streamInHelper'] = (command, signal) =>
      helper.stream(location, command, signal);
    return { ...folder, root: '.', streamInHelper };
  }

  async function fingerprint(
    source: PayloadSource,
    scanOptions: FingerprintPayloadOptions,
  ): Promise<PayloadFingerprint | null> {
    const { signal } = scanOptions;
    const found = await findScannedFolder(source, scanOptions)
      .then((folder) => folder && fingerprintFolder(folder, STAGING_LIMITS.minBytes, signal))
      .catch(ignoreUnlessStalled);
    if (signal.aborted) throw toAbortFault(signal);
    return found;
  }

  /** Returns null unless a helper container is backing up the source. */
  function borrowCaptureHelper(source: PayloadSource, signal: AbortSignal): Pick<FolderPair, 'run'> | null {
    const open = captureHelpers.get(source);
    if (!open) return null;
    const collect = async (command: readonly string[]): Promise<string> => {
      // Cancelling the command would remove the container, which the backup still needs and later removes itself.
      const output = await readAtMost(open.stream(command, new AbortController().signal), MAX_RESPONSE_BYTES);
      if (output === null) throw new Fault('PAYLOAD_FAILED', 'the search has too many results');
      return output.toString();
    };
    return { run: (command) => withFaults(raceAbort(collect(command), signal), signal) };
  }

  const hold = (reading: PayloadReading, signal: AbortSignal): Promise<HeldPayload> =>
    withFaults(holdReading(reading, getStateDirectory() ?? tmpdir(), STAGING_LIMITS.reserveBytes), signal);

  async function assertReadable(source: PayloadSource, { signal, exclude = [] }: ReadCheckOptions): Promise<void> {
    const { location } = await locateSource(source, signal);
    const { kind } = await selectTransport(location, excludesPart(exclude), signal);
    // The engine's root can read all of its own volumes.
    if (location.kind === 'volume' && location.isAtMountpoint) return;
    const [name, file] = [describePayloadLocation(location), getPayloadFile(location)];
    let obstacle: string | null = null;
    if (kind === 'host-path')
      obstacle = await findUnreadableEntry(join(getPayloadHostPath(location), file ?? ''), { signal, exclude });
    else if (kind === 'helper-container' && (await helper.findCommandObstacle(signal)) === null) {
      // A search that times out counts as having found nothing. The later read can tell a large folder from a disk that
      // hangs.
      const limit = AbortSignal.timeout(stallMs);
      const pair = helper.openPair(location, null, AbortSignal.any([signal, limit]));
      obstacle = await findUnreadableInHelper(pair, file === undefined ? '.' : `./${file}`, exclude).catch(
        (error: unknown) => (limit.aborted ? null : Promise.reject(error)),
      );
    }
    if (obstacle !== null) throw new Fault('PAYLOAD_NO_WAY', `cannot read all of ${name}: ${obstacle}`);
  }

  async function findReadObstacle(source: PayloadSource, checkOptions: ReadCheckOptions): Promise<string | null> {
    try {
      await assertReadable(source, checkOptions);
      return null;
    } catch (error) {
      if (error instanceof Fault && (error.code === 'PAYLOAD_NO_WAY' || error.code === 'PAYLOAD_MISSING'))
        return error.message;
      throw error;
    }
  }

  async function findWriteObstacle(
    location: DataLocation,
    signal: AbortSignal,
    isDirect = false,
  ): Promise<string | null> {
    if (location.kind !== 'volume') {
      const needsHelper = !isRoot && !isDirect;
      const obstacle =
        needsHelper &&
        (await helper.findObstacle({ kind: 'folder', path: location.path }, { signal, excludes: false }));
      return (
        obstacle || findUnwritablePath(isDirect ? openLocalHost(signal) : await openHost(signal), location, needsHelper)
      );
    }
    const mountOptions = (await volumes.find(location.name, signal))?.driverOpts['o']?.split(',');
    return mountOptions?.includes('ro') ? 'its driver options make it read-only' : null;
  }

  function read(source: PayloadSource, readOptions: ReadPayloadOptions, openTar = readSourceTar): PayloadReading {
    const { signal } = readOptions;
    const { promise: done, resolve, reject } = Promise.withResolvers<PayloadFacts>();
    // The stream throws the same error, so the caller need not handle this rejection.
    done.catch(() => {});
    async function* stream(): AsyncGenerator<Uint8Array> {
      let isSettled = false;
      try {
        if (signal.aborted) throw toAbortFault(signal);
        const ownerBase = await findOwnerBase();
        const state = { transport: null as PayloadTransport | null, notCaptured: [] as string[] };
        const meter = new TarMeter({ onEntry: createBackupValidator(source) });
        const tar = meter.through(openTar(source, readOptions, state), readOptions.onProgress);
        yield* readOptions.plain ? tar : compressZstd(tar);
        if (signal.aborted) throw toAbortFault(signal);
        const { summary, ...plain } = meter.end();
        isSettled = true;
        resolve({
          ...plain,
          contentBytes: summary.sizeBytes,
          entries: summary.entries,
          root: summary.root,
          // The engine's archive API already reports the owners as containers see them, so it needs no `ownerBase`.
          ...(ownerBase && state.transport!.kind !== 'engine-api' && { ownerBase }),
          way: state.transport!.kind,
          notCaptured: state.notCaptured,
        });
      } catch (error) {
        const fault = mapPayloadError(error, signal);
        isSettled = true;
        reject(fault);
        throw fault;
      } finally {
        if (!isSettled) reject(new Fault('CANCELLED', 'the payload stream was closed before its end'));
      }
    }
    return { stream: stream(), done };
  }

  async function createTarget(target: PayloadTarget, signal: AbortSignal): Promise<() => Promise<void>> {
    if (target.kind === 'volume') {
      await volumes.create(target, signal);
      return () => removeVolume(target.name, AbortSignal.timeout(UNDO_TIMEOUT_MS));
    }
    const { path, within } = target;
    const dataHost = await openHost(signal);
    await resolveWithin(dataHost, path, within);
    const existing = await dataHost.inspect(path);
    if (existing === null) await dataHost.ensureFolder(path, 0o700);
    // Compose or the operator may have created an empty folder. Anything else is data that must not be overwritten.
    else if (existing.kind !== 'directory' || !(await dataHost.isEmptyFolder(path)))
      throw new Fault('PAYLOAD_EXISTS', `cannot restore into ${path}: it already exists and is not an empty folder`, {
        data: { path },
      });
    return async () => (await openHost(AbortSignal.timeout(UNDO_TIMEOUT_MS))).remove(path);
  }

  const targets: TargetAccess = {
    create: createTarget,
    locate: async (target, signal) => (await locateSource(target, signal)).location,
    selectTransport: (location, signal) => selectTransport(location, false, signal),
    findOwnerBase,
    async findRootlessUser() {
      const isRootless = !isRoot && (await node?.readLayout())?.isRootless && (await isShared());
      return isRootless ? { uid: process.getuid!(), gid: process.getgid!() } : null;
    },
    async shiftOwners(location, shifts, signal) {
      const obstacle = await helper.findCommandObstacle(signal);
      if (obstacle !== null)
        throw new Fault('PAYLOAD_NO_WAY', `cannot set the owners in ${describePayloadLocation(location)}: ${obstacle}`);
      const { run, target } = helper.openPair(location, location, signal);
      for (const { kind, from, to } of shifts) {
        const owner = kind === 'uid' ? `${to}` : `:${to}`;
        await run(['find', target, `-${kind}`, `${from}`, '-exec', 'chown', '-h', owner, '{}', '+']);
      }
      await helper.flush(location, signal);
    },
    async findFreeBytes(location, signal) {
      if ((await selectTransport(location, false, signal)).kind === 'host-path') {
        const { blocks, bavail, bsize } = await withFolderTimeout(
          statfs(getPayloadHostPath(location)),
          getPayloadHostPath(location),
        );
        return blocks > 0 ? bavail * bsize : null;
      }
      if ((await helper.findCommandObstacle(signal)) !== null) return null;
      const output = await helper
        .openPair(location, null, signal)
        .run(['stat', '-f', '-c', '%b %a %S', '.'])
        .catch(ignoreCodes('PAYLOAD_FAILED'));
      const [blocks = 0, available = 0, blockBytes = 0] = output?.split(' ').map(Number) ?? [];
      return blocks > 0 ? available * blockBytes : null;
    },
  };
  const moverOptions = {
    volumes,
    transports: transports.filter(({ kind }) => kind === 'host-path' || kind === 'helper-container'),
    helper: transports.includes(helper) ? helper : null,
  };
  /** Runs one call of the mover, and converts its system errors to Faults. */
  const withMover = <T>(signal: AbortSignal, work: (mover: DataMover) => Promise<T>): Promise<T> =>
    withFaults(
      openHost(signal).then((dataHost) => work(openDataMover({ ...moverOptions, host: dataHost }))),
      signal,
    );
  return {
    read: (source, readOptions) => read(source, readOptions),
    stage,
    fingerprint,
    hold,
    measure: async (source, scanOptions) => (await fingerprint(source, scanOptions))?.sizeBytes ?? null,
    findReadObstacle: (source, checkOptions) => withFaults(findReadObstacle(source, checkOptions), checkOptions.signal),
    findWriteObstacle: (location, signal, how) =>
      withFaults(findWriteObstacle(location, signal, how?.isDirect), signal),
    assertReadable: (source, checkOptions) => withFaults(assertReadable(source, checkOptions), checkOptions.signal),
    measureData: (location, signal) => withMover(signal, (mover) => mover.measureData(location, signal)),
    write: (open, target, writeOptions) => writePayload(targets, open, target, writeOptions),
    openCapture: (source, captureOptions) => withFaults(openCapture(source, captureOptions), captureOptions.signal),
    writeTree: (tree, target, writeOptions) => withFaults(writeTree(tree, target, writeOptions), writeOptions.signal),
    findMoveMethod: (location, signal, volume) =>
      withMover(signal, (mover) => mover.findMoveMethod(location, signal, volume)),
    findContents: (location, signal) => withMover(signal, (mover) => mover.findContents(location, signal)),
    clearData: (location, signal) => withMover(signal, (mover) => mover.clearData(location, signal)),
    removePath: (location, signal) => withMover(signal, (mover) => mover.removePath(location, signal)),
    renameData: (from, to, signal) => withMover(signal, (mover) => mover.renameData(from, to, signal)),
    hasSameData: (first, second, signal) => withMover(signal, (mover) => mover.hasSameData(first, second, signal)),
    copyData: (from, to, signal, onProgress) =>
      withMover(signal, (mover) => mover.copyData(from, to, signal, onProgress)),
    findFile(location, names, depth, signal) {
      const borrowed = borrowCaptureHelper(location, signal);
      if (borrowed) return findNamedFile(borrowed, names, depth);
      return withMover(signal, (mover) => mover.findFile(location, names, depth, signal));
    },
    findMatch: (location, glob, signal) => withMover(signal, (mover) => mover.findMatch(location, glob, signal)),
    digestSqliteFiles: (location, paths, signal) =>
      withMover(signal, (mover) => mover.digestSqliteFiles(location, paths, signal)),
    findSqliteFiles: (location, readsTables, signal) =>
      withMover(signal, (mover) => mover.findSqliteFiles(location, readsTables, signal)),
    findNames(location, parts, signal) {
      const borrowed = borrowCaptureHelper(location, signal);
      if (borrowed) return findNames(borrowed, parts);
      return withMover(signal, (mover) => mover.findNames(location, parts, signal));
    },
    copyMatches: (from, to, globs, signal) => withMover(signal, (mover) => mover.copyMatches(from, to, globs, signal)),
    createVolume: (volume, signal) => volumes.create(volume, signal),
    removeVolume,
    inspectVolume: (name, signal) => volumes.find(name, signal),
    volumeSizeBytes: (name, signal) => volumes.sizeBytes(name, signal),
    findDisk: async (location, signal) => (await openHost(signal)).findDisk(location),
    async removeStaleHelpers(hasEnded, signal) {
      await helpers.removeAbandoned();
      return await removeOrphanedHelpers(client, hasEnded, signal);
    },
    close() {
      rootSession?.close();
      client.close();
    },
  };
}

function ignoreUnlessStalled(error: unknown): null {
  if (error instanceof Fault && error.code === 'PAYLOAD_STALLED') throw error;
  return null;
}

/**
 * Whether the globs leave out only some of the data. Every transport can leave out all of it, as for a volume that a
 * dump rebuilds.
 */
const excludesPart = (exclude: readonly string[]): boolean => exclude.length > 0 && !exclude.includes('*');
