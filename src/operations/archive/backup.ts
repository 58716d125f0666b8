// Backs up one deployed stack: runs its hooks, quiesces it and archives its data. A failed backup leaves no archive.

import { encodeManifest, type FileRecord, type Manifest, type ManifestVar } from '../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { SEALED_PREFIX } from '../../core/archive/sealed-path.ts';
import { anonymousMounts } from '../../core/diff/containers.ts';
import { imageNamed } from '../../core/diff/index-observed.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { operationPhases } from '../../core/hook/situation.ts';
import type { App } from '../../core/spec/app.ts';
import { effectiveVar } from '../../core/spec/app-vars.ts';
import { type Backup, effectiveSettings, type Quiesce, type Settings } from '../../core/spec/backup.ts';
import { captures, type Holder, idleGlobs, isForRestic, leftOut } from '../../core/spec/backup-selection.ts';
import { parseDocument } from '../../core/spec/document.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { isSecretScheme, parseMint, parseRef } from '../../core/spec/ref.ts';
import { bootOf } from '../../core/spec/restore-boot.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import { inStartOrder } from '../../core/state/start-order.ts';
import type { HookRecord, RunRecord } from '../../core/status/event.ts';
import type { ArchiveHouse } from '../../ports/archive-house.ts';
import type { BlobRepository } from '../../ports/blob-repository.ts';
import type { PayloadSource } from '../../ports/payloads.ts';
import type { FleetAt } from '../fleet-at.ts';
import { deployedSubject, type HookSubject } from '../hook-subject.ts';
import { backupOf } from '../hooks/backup-spec.ts';
import { takeUpHooks } from '../hooks/resume-interrupted.ts';
import { withHooks } from '../hooks/run-phase.ts';
import type { House } from '../house.ts';
import { holdLeases } from '../leases.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { treeDirOf, withoutOmittedFiles } from '../resolve/paths.ts';
import type { Workbench } from '../workbench.ts';
import { madeCommit } from './archive-source.ts';
import { anonymousWords, holdersOf, idleWords, mountsOf } from './data-holders.ts';
import { isElsewhere, isInMemory, volumesMade } from './discards.ts';
import { containersOf } from './generations.ts';
import { inspectHostMounts } from './host-mounts.ts';
import { pinLayout } from './pinned-layout.ts';
import { liveFleet } from './plan-restore.ts';
import { movedBy, rest, wake } from './quiesce.ts';
import { findSealedIn, type SealedFile, sealHostFiles } from './sealed-files.ts';

const MAX_FILE_BYTES = 50 * 1024 * 1024;

export interface BackupOptions {
  readonly signal: AbortSignal;
  readonly note?: (line: string) => void;
  readonly purpose?: 'backup' | 'safety';
  readonly trigger?: string;
  /** Set inside another operation that already holds the stack's lease. The backup hooks do not run then. */
  readonly within?: boolean;
  /**
   * The ID of the move that needs this backup. The whole stack is stopped and stays stopped. The move runs the
   * post-backup hooks if it restarts the stack.
   */
  readonly move?: string;
}

export interface BackedUp {
  /** The archive ID. */
  readonly archive: string;
  readonly sizeBytes: number;
  readonly payloads: number;
}

/** The latest successful backup of a stack, stored under `lastBackupKey`. */
export interface LastBackup extends BackedUp {
  readonly atMs: number;
  readonly durationMs: number;
}

/** Marks the post-backup phases as completed, so that they are skipped. */
const SKIP_POST_BACKUP = {
  has: (phase: string) => operationPhases('backup').after.some((postPhase) => postPhase === phase),
  add() {},
};

/** The state key for the duration of a backup in milliseconds. */
export const tookKey = (archive: string): string => `archive-took/${archive}`;

/** The history entry of a successful backup. It is a stored format: it links an unreadable archive to its stack. */
export const archivedMessage = (archive: string): string => `archive ${archive.slice(0, 12)}`;

export const lastBackupKey = (stack: string): string => `last-backup/${stack}`;

/** Implements the `backup` hook action. It uses the lease of the enclosing operation and fires no further hooks. */
export const archiveMaker =
  (ctx: Workbench) =>
  async (stack: string, signal: AbortSignal): Promise<void> => {
    await backup(ctx, stack, { signal, trigger: 'hook', within: true });
  };

/** Throws NOT_FOUND if the stack is not deployed, LOCK_HELD, or a PAYLOAD_* or ARCHIVE_* fault. */
export async function backup(ctx: Workbench, stack: string, options: BackupOptions): Promise<BackedUp> {
  const { house: deps } = ctx;
  const applied = deps.store.applied(stack);
  if (!applied) throw new Fault('NOT_FOUND', `cannot back up stack ${stack}: it is not deployed`);
  const leases = options.within ? null : holdLeases(deps, [stack], undefined, { alone: true });
  try {
    const move = movedBy(ctx, stack);
    if (move !== null && move !== options.move)
      throw new Fault('LOCK_HELD', `cannot back up stack ${stack}: it is stopped for move request ${move}`);
    return await runBackup(ctx, applied, options);
  } finally {
    leases?.release();
  }
}

async function runBackup(ctx: Workbench, applied: Applied, options: BackupOptions): Promise<BackedUp> {
  const { house: deps } = ctx;
  const { store, clock } = deps;
  const { signal, purpose = 'backup' } = options;
  const { stack } = applied;
  const hooks: HookRecord[] = [];
  const run: RunRecord = {
    id: clock.id(),
    stack,
    operation: 'backup',
    trigger: options.trigger ?? 'cli',
    revision: applied.revision,
    digest: applied.desired.digest,
    startedAtMs: clock.nowMs(),
    endedAtMs: 0,
    outcome: 'running',
    message: '',
    changes: [],
  };
  const finishRun = (outcome: RunRecord['outcome'], message: string): void =>
    store.putRun({ ...run, hooks, endedAtMs: clock.nowMs(), outcome, message: deps.redact(message) });
  try {
    store.putRun(run);
    if (!options.within) await takeUpHooks(ctx, [stack], options);
    await wake(ctx, stack, signal, options.move);
    const subject = await deployedSubject(ctx, applied, signal);
    // Open the restic repository before the hooks, so that a wrong password fails before a dump is taken.
    if (!options.within) await probeRepository(ctx, subject.stack, signal);
    const work = (isCold = options.move !== undefined) => writeArchive(ctx, subject, isCold, options);
    const result = options.within
      ? await work(!(await refreshDumps(ctx, subject, options, (hook) => void hooks.push(hook))))
      : await withHooks(
          ctx,
          { ...subject, runs: 'this' },
          'backup',
          {
            ...options,
            attempt: run.startedAtMs,
            ended: (hook) => void hooks.push(hook),
            ...(options.move === undefined ? {} : { completed: SKIP_POST_BACKUP }),
          },
          work,
        );
    // A safety archive is kept only for its restore, so it does not count as a scheduled backup.
    if (purpose === 'backup') {
      const last: LastBackup = { ...result, atMs: clock.nowMs(), durationMs: clock.nowMs() - run.startedAtMs };
      store.putValue(lastBackupKey(stack), last);
    }
    store.putValue(tookKey(result.archive), clock.nowMs() - run.startedAtMs);
    finishRun('succeeded', archivedMessage(result.archive));
    return result;
  } catch (error) {
    const fault = asFault(error, 'ARCHIVE_FAILED');
    finishRun(signal.aborted ? 'cancelled' : 'failed', fault.message);
    throw fault;
  }
}

/**
 * Runs the `dump` jobs for a backup without hooks, which would otherwise archive a stale dump. Returns false if there
 * is no fresh dump, because hooks create it or because the jobs failed. A broken database must not block the restore or
 * deploy that would repair it.
 */
async function refreshDumps(
  ctx: Workbench,
  subject: HookSubject,
  options: BackupOptions,
  onHookEnd: (hook: HookRecord) => void,
): Promise<boolean> {
  const { dump = [], restore = [] } = backupOf(subject.stack) ?? {};
  if (dump.length === 0) return restore.length === 0 && (subject.stack.hooks['pre_backup'] ?? []).length === 0;
  const withoutHooks = { ...subject, stack: { ...subject.stack, hooks: {} } };
  try {
    await withHooks(
      ctx,
      withoutHooks,
      'backup',
      { ...options, attempt: ctx.house.clock.nowMs(), ended: onHookEnd },
      async () => {},
    );
    return true;
  } catch (error) {
    if (options.signal.aborted || !(error instanceof Fault)) throw error;
    options.note?.(`the dump failed (${error.message}); stopping the services and archiving all volumes instead`);
    return false;
  }
}

/** A cold backup (`isCold`) archives all volumes and ignores the selection in the app's backup.yaml. */
async function writeArchive(
  ctx: Workbench,
  subject: HookSubject,
  isCold: boolean,
  { signal, note = () => {}, move, purpose = 'backup' }: BackupOptions,
): Promise<BackedUp> {
  const { house: deps } = ctx;
  const { archives, payloads, clock } = deps;
  if (!archives || !payloads) throw new Fault('USAGE', 'no archive store is configured');
  const { stack, resolved } = subject;
  const { desired } = resolved;
  // A cold backup stops every service that mounts data, so the files are consistent and newer than any dump.
  const appBackup = isCold ? null : backupOf(stack);
  const settings = await resolveBackupSettings(ctx, stack, isCold);
  const hostFiles = await sealHostFiles(deps, subject, signal);
  const sealed = new Map(hostFiles.map((file) => [file.path, file]));
  const { captured, notCaptured, unmovable } = await findBackupSources(
    ctx,
    subject,
    settings,
    hostFiles,
    purpose === 'safety',
    signal,
  );
  if (move !== undefined && unmovable.length > 0)
    throw new Fault('PAYLOAD_NO_WAY', `moving ${stack.name} would leave data behind: ${unmovable.join('; ')}`, {
      data: { cure: 'mount that data by its absolute path, or keep it in a mounted folder of the project' },
    });
  for (const omission of notCaptured) note(`not backed up: ${omission}`);
  const inRestic = selectResticSources(settings, captured);
  // Open the repository before quiescing, so that a lock wait or an error causes no downtime.
  const repository = inRestic.size === 0 ? null : await requireRepository(archives).open(signal);
  const quiesceModes = move === undefined ? chooseQuiesceModes(subject, settings, captured) : allStopped(desired);
  const records: PayloadRecord[] = [];
  const writtenDigests: string[] = [];
  try {
    try {
      await rest(ctx, stack.name, desired.project, quiesceModes, signal, move);
      for (const { source, holder, name } of captured) {
        const { kind } = holder;
        const exclude = [...leftOut(settings, holder)];
        for (const [path, file] of source.kind === 'folder' ? findSealedIn(hostFiles, holder.name, source.path) : []) {
          exclude.push(path.replace(/[\\*?[\]]/g, '\\$&'));
          sealed.set(`${holder.name}/${path}`, file);
        }
        note(`reading ${kind} ${holder.name}`);
        const onStall = (detail: string): void => {
          note(`${detail}; quiesced services stay down until the read ends`);
          emitStallWarning(deps, stack.name, detail);
        };
        if (repository && inRestic.has(source)) {
          const reading = payloads.read(source, { signal, exclude, plain: true, onStill: onStall });
          const stored = await repository.put(reading.stream, { stack: stack.name, signal });
          records.push({ kind, name, format: 'tar', ...stored, ...(await reading.done) });
          continue;
        }
        const reading = payloads.read(source, { signal, exclude, onStill: onStall });
        const blob = await archives.store.putBlob(reading.stream, signal);
        writtenDigests.push(blob.digest);
        records.push({ kind, name, format: 'tar+zstd', blob, ...(await reading.done) });
      }
    } finally {
      // Use a fresh signal: the services must be restarted even if the backup was cancelled.
      if (move === undefined) await wake(ctx, stack.name, new AbortController().signal);
    }
    const put = async (bytes: Uint8Array) => {
      const blob = await archives.store.putBlob(toStream(bytes), signal);
      writtenDigests.push(blob.digest);
      return blob;
    };
    const manifest = await buildManifest(ctx, subject, appBackup, {
      purpose,
      records,
      notCaptured,
      how: quiesceModes,
      sealed,
      put,
    });
    for (const { key } of volumesMade(manifest).filter(isElsewhere))
      note(`volume ${key} is stored outside Docker: this archive can only be restored under another stack name`);
    const { bytes } = encodeManifest(manifest);
    const archive = await archives.store.putManifest(bytes, archives.sign(bytes));
    note(`archive ${archive}`);
    const blobs = new Map(records.map((record) => [record.blob.digest, record.blob.sizeBytes]));
    const sizeBytes = [...blobs.values()].reduce((sum, size) => sum + size, 0);
    deps.store.appendEvent({
      atMs: clock.nowMs(),
      stack: stack.name,
      level: 'info',
      reason: purpose === 'safety' ? 'SafetyArchive' : 'BackedUp',
      message: `archive ${archive}`,
      revision: subject.at.revision.commit,
    });
    return { archive, sizeBytes, payloads: records.length };
  } catch (error) {
    // Cleanup errors must not hide the original failure. The next operation restarts any service that is still
    // quiesced.
    if (move !== undefined) await wake(ctx, stack.name, new AbortController().signal, move).catch(() => {});
    await archives.store.release(writtenDigests).catch(() => {});
    throw error;
  } finally {
    repository?.close();
  }
}

/** Emits an event, because services may be down during the stall and a scheduled backup has no progress output. */
function emitStallWarning({ store, clock, redact }: House, stack: string, detail: string): void {
  const message = redact(`backup of ${stack}: ${detail}`);
  try {
    store.appendEvent({ atMs: clock.nowMs(), stack, level: 'warning', reason: 'BackupStands', message, revision: '' });
  } catch {
    // The warning is best effort. If the stall continues, the backup fails with its own error.
  }
}

/** Throws REPOSITORY_REFUSED if no restic repository is configured. */
function requireRepository({ repository }: ArchiveHouse): BlobRepository {
  if (repository) return repository;
  throw new Fault(
    'REPOSITORY_REFUSED',
    'the stack backs up to restic, but no repository is configured: set `archives.restic` in windlass.yaml',
  );
}

/** Opens and closes the restic repository to detect errors early. Waits if the repository is locked. */
async function probeRepository(ctx: Workbench, stack: LoadedStack, signal: AbortSignal): Promise<void> {
  const { archives } = ctx.house;
  if (!archives || ((await resolveBackupSettings(ctx, stack)).restic ?? []).length === 0) return;
  (await requireRepository(archives).open(signal)).close();
}

/**
 * Uses the current `backup:` settings from git even if the stack runs an older or synthetic commit, because they do not
 * affect the containers. Falls back to the deployed settings if the stack is undeclared or invalid.
 */
async function resolveBackupSettings(ctx: Workbench, deployed: LoadedStack, isCold = false): Promise<Settings> {
  const mergeSettings = (stack: LoadedStack): Settings => {
    const {
      quiesce: _quiesce,
      volumes: _volumes,
      exclude: _exclude,
      ...rest
    } = effectiveSettings(backupOf(stack), stack.backup);
    // The app's data selection must match the jobs of the deployed version. The stack's own excludes also apply to a
    // cold backup, because they may cover files that cannot be archived.
    const {
      quiesce = {},
      volumes = {},
      exclude = {},
    } = effectiveSettings(isCold ? null : backupOf(deployed), stack.backup);
    return isCold ? { ...rest, exclude } : { ...rest, quiesce, volumes, exclude };
  };
  try {
    const declared = (await liveFleet(ctx))?.fleet.stacks.get(deployed.name);
    if (declared) return mergeSettings(declared);
  } catch (error) {
    if (!(error instanceof Fault || error instanceof InvalidStack)) throw error;
  }
  return mergeSettings(deployed);
}

/** Selects the sources that are backed up to the restic repository. */
const selectResticSources = (settings: Settings, captured: readonly BackupSource[]): ReadonlySet<PayloadSource> =>
  new Set(captured.filter(({ holder }) => isForRestic(settings, holder)).map(({ source }) => source));

interface BackupSource {
  readonly holder: Holder;
  /** The payload name: a volume key, or a mount path relative to the stack's tree, including any generation prefix. */
  readonly name: string;
  readonly source: PayloadSource;
  readonly services: readonly string[];
}

/** Finds the volumes and project folders to back up. `notCaptured` describes skipped data and globs without a match. */
async function findBackupSources(
  ctx: Workbench,
  subject: HookSubject,
  settings: Settings,
  sealed: readonly SealedFile[],
  /** Set for safety archives, because missing data must not block the restore that brings it back. */
  allowMissing: boolean,
  signal: AbortSignal,
): Promise<{ captured: readonly BackupSource[]; notCaptured: readonly string[]; unmovable: readonly string[] }> {
  const { stack, resolved } = subject;
  const { desired } = resolved;
  const { stateDir } = ctx.house.settings;
  const { text } = await resolved.model(signal);
  const { folders, elsewhere } = mountsOf(stateDir, stack, text, desired.overlay);
  const { sources, omitted } = await inspectHostMounts(ctx.house, subject, folders, sealed, text);
  const captured: BackupSource[] = [];
  const notCaptured: string[] = [];
  const excluded = ({ kind, name }: Holder): void => void notCaptured.push(`${kind} ${name} is excluded`);
  for (const volume of desired.volumes) {
    const holder: Holder = { kind: 'volume', name: volume.key };
    const inspected = await ctx.house.payloads?.inspectVolume(volume.name, signal);
    if (volume.external) notCaptured.push(`volume ${volume.name} is external`);
    else if (allowMissing && !inspected) notCaptured.push(`volume ${volume.name} does not exist`);
    else if (inspected && isInMemory(inspected)) notCaptured.push(`volume ${volume.name} is a tmpfs`);
    else if (!captures(settings, holder)) excluded(holder);
    else
      captured.push({
        holder,
        name: volume.key,
        source: { kind: 'volume', name: volume.name },
        services: desired.services
          .filter((service) => service.volumes.includes(volume.name))
          .map((service) => service.name),
      });
  }
  // Volumes declared by an image appear in no Compose file. A database without `volumes:` keeps all its data in one.
  const anonymous = (await containersOf(ctx, desired.project)).flatMap((container) =>
    anonymousMounts(container).map((target) => anonymousWords(container.service, target)),
  );
  notCaptured.push(...new Set([...elsewhere, ...anonymous, ...omitted.map(({ message }) => message)]));
  const tree = treeDirOf(stateDir, stack.name);
  for (const { holder, path, services, isOfGit, overlay } of folders) {
    const inOverlay = sources.get(path);
    if (isOfGit || (overlay !== undefined && !inOverlay)) continue;
    if (!captures(settings, holder)) excluded(holder);
    else if (inOverlay) captured.push({ holder, name: path, source: inOverlay, services });
    else if (allowMissing && !(await ctx.house.files.exists(`${tree}/${path}`)))
      notCaptured.push(`folder ${holder.name} does not exist`);
    else
      captured.push({
        holder,
        name: path,
        source: { kind: 'folder', path: `${tree}/${path}`, within: tree },
        services,
      });
  }
  for (const { holder } of captured)
    for (const path of leftOut(settings, holder))
      notCaptured.push(`${path} of ${holder.kind} ${holder.name} is excluded`);
  notCaptured.push(...idleGlobs(settings, holdersOf(desired, folders)).map(idleWords));
  return {
    captured,
    notCaptured,
    unmovable: omitted.filter(({ isWritable }) => isWritable).map(({ message }) => message),
  };
}

/** A service without a `quiesce` setting is stopped if it mounts data that is backed up. */
function chooseQuiesceModes(
  { resolved }: HookSubject,
  { quiesce }: Settings,
  captured: readonly BackupSource[],
): ReadonlyMap<string, Quiesce> {
  const users = new Set(captured.flatMap((source) => source.services));
  return new Map(
    inStartOrder(resolved.desired.services).map((service) => [
      service.name,
      quiesce?.[service.name] ?? (users.has(service.name) ? 'stop' : 'none'),
    ]),
  );
}

/** A move stops every service, including those that mount no data. */
export const allStopped = ({ services }: Desired): ReadonlyMap<string, Quiesce> =>
  new Map(inStartOrder(services).map(({ name }) => [name, 'stop']));

async function buildManifest(
  ctx: Workbench,
  subject: HookSubject,
  appBackup: Backup | null,
  contents: {
    readonly purpose: 'backup' | 'safety';
    readonly records: readonly PayloadRecord[];
    readonly notCaptured: readonly string[];
    readonly how: ReadonlyMap<string, Quiesce>;
    readonly sealed: ReadonlyMap<string, SealedFile>;
    readonly put: (bytes: Uint8Array) => Promise<{ digest: string; sizeBytes: number }>;
  },
): Promise<Manifest> {
  const { house: deps } = ctx;
  const { source, clock, settings, payloads } = deps;
  const { stack, at: snapshot, resolved } = subject;
  const { desired } = resolved;
  const { put, records } = contents;
  const storeFile = async (path: string, mode: string, bytes: Uint8Array): Promise<FileRecord> => ({
    path,
    mode: mode as FileRecord['mode'],
    blob: await put(bytes),
  });
  const files: FileRecord[] = [];
  for (const { path, mode, oid } of withoutOmittedFiles(stack, desired).files) {
    if (path.startsWith(SEALED_PREFIX))
      throw new Fault('USAGE', `cannot archive ${path}: ${SEALED_PREFIX} is reserved; rename the folder`);
    // A restore regenerates the Stack document, so a copy in stacks/ would declare the stack twice.
    const isDocument =
      path === stack.place.file &&
      /^stacks\/[^/]+$/.test(path) &&
      stack.layout.kind === 'compose' &&
      !stack.layout.files.includes(path);
    if (mode !== '160000' && !isDocument && !contents.sealed.has(path))
      files.push(await storeFile(path, mode, await source.blob(oid, MAX_FILE_BYTES)));
  }
  for (const [path, { mode, ciphertext }] of contents.sealed)
    files.push(await storeFile(SEALED_PREFIX + path, mode, ciphertext));
  const usesHost = deps.hostFiles.overlay !== null || contents.sealed.size > 0;
  const info = await deps.runtime.info();
  const index = await ctx.look.fresh('known');
  const volumes: Manifest['volumes'][number][] = [];
  for (const volume of desired.volumes) {
    const inspected = await payloads!.inspectVolume(volume.name, new AbortController().signal);
    volumes.push({
      key: volume.key,
      name: volume.name,
      external: volume.external,
      driver: inspected?.driver ?? 'local',
      driverOpts: { ...inspected?.driverOpts },
      labels: { ...inspected?.labels },
      payload: records.some((record) => record.kind === 'volume' && record.name === volume.key) ? volume.key : null,
    });
  }
  const minted = findMintExpressions(deps, snapshot, stack);
  const requested = madeCommit(deps.store, snapshot.revision.commit)?.ports;
  const boot = bootOf({ backup: appBackup, hasRestoreHook: (stack.hooks['pre_restore'] ?? []).length > 0 });
  return {
    format: 'windlass-archive',
    version: requested ? 3 : records.some((record) => record.format === 'tar') ? 2 : 1,
    madeAtMs: clock.nowMs(),
    stack: stack.name,
    payloads: [...records],
    purpose: contents.purpose,
    project: desired.project,
    group: stack.group,
    node: stack.node,
    runtime: stack.runtime,
    revision: { source: snapshot.revision.source, ref: snapshot.revision.ref, commit: snapshot.revision.commit },
    spec: pinLayout(withMintExpressions(await readStackDocument(deps, snapshot, stack), minted), stack, usesHost),
    layout:
      stack.layout.kind === 'app'
        ? { kind: 'app' }
        : {
            kind: 'compose',
            directory: stack.layout.directory,
            files: [...stack.layout.files],
            profiles: [...stack.layout.profiles],
          },
    app: await archiveApp(deps, snapshot, stack, storeFile),
    vars: Object.fromEntries(
      Object.entries(stack.vars).map(([name, value]) => [name, toManifestVar(stack, name, minted.get(name) ?? value)]),
    ),
    ports: copyPorts(stack.ports),
    ...(requested ? { requestedPorts: copyPorts(requested) } : {}),
    replicas: { ...stack.replicas },
    integrate: Object.fromEntries(
      Object.entries(stack.integrate).map(([plug, provider]) => {
        const layout = snapshot.fleet.stacks.get(provider)?.layout;
        return [plug, { provider, app: layout?.kind === 'app' ? layout.app.name : null }];
      }),
    ),
    files,
    images: desired.services.map((service) => {
      const image = imageNamed(index, service.image);
      return {
        service: service.name,
        reference: service.image,
        digest: image?.digests[0] ?? null,
        imageId: image?.id ?? null,
      };
    }),
    volumes,
    owners: desired.owners.map(({ volume, mode, uid, gid }) => ({ volume, mode, uid, gid })),
    vault: await sealVaultValues(deps, subject, put),
    boot,
    restoreJobs: [...(appBackup?.restore ?? [])],
    quiesced: [...contents.how].map(([service, how]) => ({ service, how })),
    notCaptured: [...contents.notCaptured, ...records.flatMap((record) => record.notCaptured)],
    engine: { version: info.version, apiVersion: info.apiVersion, composeVersion: info.composeVersion },
    windlass: settings.version,
  };
}

const copyPorts = (ports: LoadedStack['ports']): Manifest['ports'] =>
  Object.fromEntries(Object.entries(ports).map(([service, list]) => [service, [...list]]));

/** Returns the Stack document from the commit, or an empty object if the stack has none. */
async function readStackDocument(deps: House, snapshot: FleetAt, stack: LoadedStack): Promise<Record<string, unknown>> {
  const { file } = stack.place;
  const entry = snapshot.listing.entries.find((candidate) => candidate.path === file);
  if (!entry || !/(^|\/)(stack\.ya?ml|stacks\/[^/]+\.ya?ml)$/.test(file)) return {};
  const text = Buffer.from(await deps.source.blob(entry.oid, MAX_FILE_BYTES)).toString('utf8');
  const value = parseDocument(file, text).parsed?.value;
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
}

/**
 * A restored stack refers to the vault values that its original generated. Returns the original `@secret` expression of
 * each such variable, so that a clone can generate new values.
 */
function findMintExpressions({ store }: House, snapshot: FleetAt, stack: LoadedStack): ReadonlyMap<string, string> {
  const expressions = new Map<string, string>();
  const synthetic = madeCommit(store, snapshot.revision.commit);
  if (synthetic === null) return expressions;
  const declared = stack.layout.kind === 'app' ? ((stack.layout.app.spec as Partial<App>).vars ?? {}) : {};
  for (const [name, value] of Object.entries(stack.vars)) {
    if (value !== `ref+vault://stack/${stack.name}/${name}`) continue;
    const variable = declared[name];
    const expression = synthetic.minted?.[name] ?? (variable && effectiveVar(variable, null));
    if (typeof expression === 'string' && parseMint(expression) !== null) expressions.set(name, expression);
  }
  return expressions;
}

function withMintExpressions(
  document: Record<string, unknown>,
  minted: ReadonlyMap<string, string>,
): Record<string, unknown> {
  if (minted.size === 0) return document;
  return { ...document, vars: { ...(document['vars'] as Record<string, unknown>), ...Object.fromEntries(minted) } };
}

async function archiveApp(
  deps: House,
  snapshot: FleetAt,
  stack: LoadedStack,
  storeFile: (path: string, mode: string, bytes: Uint8Array) => Promise<FileRecord>,
): Promise<Manifest['app']> {
  if (stack.layout.kind !== 'app') return null;
  const { app } = stack.layout;
  const source: FileRecord[] = [];
  if (app.origin === 'bundled') {
    for (const [path, text] of Object.entries(deps.settings.bundled))
      if (path.startsWith(`${app.name}/`)) source.push(await storeFile(`apps/${path}`, '100644', Buffer.from(text)));
  } else
    for (const { path, mode, oid, isSealed } of snapshot.listing.entries)
      if (!isSealed && path.startsWith(`${app.directory}/`) && mode !== '160000')
        source.push(await storeFile(path, mode, await deps.source.blob(oid, MAX_FILE_BYTES)));
  return {
    name: app.name,
    version: app.version,
    catalog: { origin: app.origin, directory: app.directory },
    source,
  };
}

/** The manifest records only a secret's vault location, never its value or a hash of it. */
function toManifestVar(stack: LoadedStack, name: string, value: unknown): ManifestVar {
  if (typeof value !== 'string') return { kind: 'plain', value };
  const mint = parseMint(value);
  if (mint && !('wrong' in mint)) return { kind: 'secret', scope: `stack/${stack.name}`, key: name };
  const ref = parseRef(value);
  if (!ref || !isSecretScheme(ref.scheme)) return { kind: 'plain', value };
  return { kind: 'ref', ref: value };
}

/** Encrypts the vault values that the stack reads, for the controller and the configured recipients. */
async function sealVaultValues(
  deps: House,
  { stack, resolved }: HookSubject,
  put: (bytes: Uint8Array) => Promise<{ digest: string; sizeBytes: number }>,
): Promise<Manifest['vault']> {
  const { vault, envelope, archives } = deps;
  const ownSecrets = resolved.secrets.filter((secret) => secret.scheme === 'vault' && secret.stack === stack.name);
  const values: { scope: string; key: string; value: string }[] = [];
  for (const { key, scopes } of ownSecrets)
    for (const scope of scopes) {
      const value = (await vault?.find(key, [scope])) ?? null;
      if (value === null) continue;
      values.push({ scope, key, value });
      break;
    }
  if (values.length === 0) return { keys: [], sealed: null, recipients: [] };
  if (!envelope)
    throw new Fault('USAGE', "cannot encrypt the stack's secrets for the archive: no age identity is available");
  const recipients = [...new Set([await envelope.recipient(), ...(archives?.recipients ?? [])])].sort();
  const sealed = await put(Buffer.from(await envelope.seal(recipients, JSON.stringify(values))));
  return { keys: values.map(({ scope, key }) => ({ scope, key })), sealed, recipients };
}

async function* toStream(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
