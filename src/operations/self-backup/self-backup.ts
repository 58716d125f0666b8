// Backs the controller up to its stores. Each store gets its copy directly, so that none depends on another.
import { asFault, Fault, ignoreCodes, ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import {
  BACKUP_FORMAT,
  CONTENTS_VERSION,
  type ControllerBackup,
  type OmittedFile,
  type RunningController,
  type SavedFiles,
  type Variables,
} from '../../core/self-backup/contents.ts';
import type { BackupEntry } from '../../core/self-backup/entry.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import { backoffMs } from '../../core/status/backoff.ts';
import type { StackEvent } from '../../core/status/event.ts';
import { sha256 } from '../../engine/digest.ts';
import type { FileRoot } from '../../ports/installation.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { SelfBackupRecord } from '../../state/records/self-backup.ts';
import { listUnmarkedKeys, listUnsavedKeys } from '../../state/saved-keys.ts';
import { BackupStore } from '../archive/own-backup-store.ts';
import {
  type BackupDependencies,
  describeSetup,
  listCredentialRoots,
  listStackRoots,
  readRecordedVariables,
} from './collect-setup.ts';
import { listOutcomes } from './request-outcomes.ts';

/** A running controller backs itself up this often without a change, so an older backup shows that it is gone. */
export const REFRESH_MS = 12 * 3600_000;
/**
 * How often a running controller checks an S3 or SFTP store for a probe or a successor. That makes 720 requests a day,
 * which leaves room for backups where a provider caps the daily requests.
 */
export const REMOTE_CHECK_MS = 120_000;
/** While the state does not change, the files are checked this often. */
const FILE_CHECK_MS = 15_000;
/** An ID that no archive has. */
const NO_ARCHIVE = '0'.repeat(64);

interface Survey {
  readonly mark: string;
  readonly stateMark: string;
  readonly atMs: number;
  readonly settingsText: string;
  readonly variables: Variables;
  readonly roots: readonly FileRoot[];
}

interface Snapshot {
  readonly sealed: Uint8Array;
  readonly omitted: readonly OmittedFile[];
}

export interface CopyResult {
  /** Null after a success. */
  readonly failure: string | null;
  /** The event for the first failure, or for the first success after failures. */
  readonly event: StackEvent | null;
}

export const createReplacedFault = (atMs: number): Fault =>
  new Fault(
    'CONTROLLER_REPLACED',
    `another controller has taken the place of this one: \`windlass bootstrap\` restored it at ${new Date(atMs).toISOString()}`,
  );

/**
 * Says why this process must not back the controller up, or returns null. With another windlass.yaml or working
 * directory than the kit was written with, it would lack the stores and credentials.
 */
export function findOtherSettings({ installation }: BackupDependencies, record: SelfBackupRecord): string | null {
  const { settingsPath, workDir } = installation.layout;
  if (settingsPath !== record.settingsPath)
    return `the recovery kit was written with ${record.settingsPath ?? 'no windlass.yaml'}, and this command uses ${settingsPath ?? 'none'}`;
  if (settingsPath === null || workDir === record.workDir) return null;
  return `the recovery kit was written in ${record.workDir}, and the paths in windlass.yaml now start from ${workDir}`;
}

export class SelfBackup {
  readonly stores: readonly BackupStore[];
  readonly #deps: BackupDependencies;
  readonly #running: RunningController | null;
  #survey: Survey | null = null;
  /** The encrypted backups in progress. Stores that are written at the same time share one backup. */
  readonly #snapshots = new WeakMap<Survey, Promise<Snapshot>>();

  constructor(deps: BackupDependencies, controller: string, running: RunningController | null) {
    const { installation } = deps;
    this.#deps = deps;
    this.#running = running;
    this.stores = installation
      .openPlaces(controller)
      .map((place) => new BackupStore(place, installation.seal, controller));
  }

  /** Returns a value that changes with everything that is worth a new backup. */
  async mark(): Promise<string> {
    return (await this.#takeSurvey()).mark;
  }

  async #takeSurvey(): Promise<Survey> {
    const deps = this.#deps;
    const { installation, state, clock } = deps;
    const markState = (): string => installation.markState(listUnmarkedKeys(state));
    const last = this.#survey;
    if (last?.stateMark === markState() && Math.abs(clock.nowMs() - last.atMs) < FILE_CHECK_MS) return last;
    const { text: settingsText, config } = await installation.readSettings();
    // Listing the files may record them, and that must not count as a further change.
    await listStackRoots(deps, config);
    const stateMark = markState();
    const variables = await readRecordedVariables(deps);
    const roots = [...listCredentialRoots(deps, config, variables), ...(await listStackRoots(deps, config))];
    const mark = sha256(JSON.stringify([stateMark, settingsText, await installation.markFiles(roots), this.#running]));
    this.#survey = { mark, stateMark, atMs: clock.nowMs(), settingsText, variables, roots };
    return this.#survey;
  }

  /** Lists a store. Throws CONTROLLER_REPLACED, now and from then on, if it has a backup of this controller's successor. */
  async list(store: BackupStore): Promise<readonly BackupEntry[]> {
    return this.#assertNoSuccessor(await store.list());
  }

  /** Like `list`, but costs a single request if the store has not changed. */
  async check(store: BackupStore): Promise<readonly BackupEntry[]> {
    return this.#assertNoSuccessor(await store.listIfChanged());
  }

  #assertNoSuccessor(entries: readonly BackupEntry[]): readonly BackupEntry[] {
    const { selfBackup } = this.#deps.state.controller;
    const record = selfBackup.get();
    const successor = entries.find(({ blob, generation }) => blob && generation > (record?.generation ?? 0));
    const replacedAtMs = record?.replacedAtMs ?? successor?.generation;
    if (record === null || replacedAtMs === undefined) return entries;
    selfBackup.put({ ...record, replacedAtMs });
    throw createReplacedFault(replacedAtMs);
  }

  /**
   * Backs the controller up to one store. A failure is recorded and returned, except for CONTROLLER_REPLACED and errors
   * after an abort, which are thrown.
   */
  async copyTo(store: BackupStore, signal: AbortSignal): Promise<CopyResult> {
    const { state, clock, redact } = this.#deps;
    try {
      await this.#assertOuterStore(store);
      const entries = await this.list(store);
      const survey = await this.#takeSurvey();
      const snapshot = this.#snapshots.get(survey) ?? this.#createSnapshot(survey, store, entries, signal);
      this.#snapshots.set(survey, snapshot);
      const { sealed, omitted } = await snapshot.finally(() => this.#snapshots.delete(survey));
      // Date the backup after all earlier ones, even if the clock has been set back.
      const madeAtMs = Math.max(Math.floor(clock.nowMs()), ...entries.map((entry) => entry.madeAtMs + 1));
      const generation = state.controller.selfBackup.get()?.generation ?? 0;
      const { id } = await store.put({ generation, madeAtMs }, sealed, signal);
      const pruned = await store.prune(signal).then(
        () => ({}),
        (error: unknown) => ({ pruneFailure: redact(asFault(error, 'ARCHIVE_FAILED').message) }),
      );
      const hadFailed = state.controller.backupCopies.get(store.name)?.failing !== undefined;
      state.controller.backupCopies.put(store.name, { id, mark: survey.mark, atMs: clock.nowMs(), omitted, ...pruned });
      const message = `the controller is backed up to ${store.name} again`;
      const event = hadFailed ? this.#publish('info', 'ControllerBackedUp', message) : null;
      return { failure: null, event };
    } catch (error) {
      const fault = asFault(error, 'ARCHIVE_FAILED');
      if (signal.aborted || fault.code === 'CONTROLLER_REPLACED') throw fault;
      return this.recordFailure(store, fault);
    }
  }

  recordFailure({ name }: BackupStore, { code, message }: Fault): CopyResult {
    const { state, clock, redact } = this.#deps;
    const copy = state.controller.backupCopies.get(name) ?? { mark: '', atMs: 0, omitted: [] };
    const failures = (copy.failing?.failures ?? 0) + 1;
    const nowMs = clock.nowMs();
    const nextMs = nowMs + backoffMs(failures, clock.random());
    const failing = { failures, sinceMs: copy.failing?.sinceMs ?? nowMs, nextMs, code, message: redact(message) };
    state.controller.backupCopies.put(name, { ...copy, failing });
    const failure = `cannot back the controller up to ${name}: ${failing.message}`;
    const event = copy.failing?.code === code ? null : this.#publish('error', 'ControllerBackupFailed', failure);
    return { failure, event };
  }

  #publish(level: 'info' | 'error', reason: 'ControllerBackedUp' | 'ControllerBackupFailed', message: string) {
    return publishEvent(this.#deps, { stack: FLEET, level, reason, message, revision: '' });
  }

  /**
   * Reads from the archive store that contains the controller's backups, because only that store can tell that its disk
   * is not mounted.
   */
  async #assertOuterStore({ place: { replica } }: BackupStore): Promise<void> {
    const { archives } = this.#deps;
    const outer =
      replica === undefined ? archives?.own : archives?.replicas?.find(({ name }) => name === replica)?.store;
    await outer?.manifest(NO_ARCHIVE).catch(ignoreCodes('ARCHIVE_MISSING'));
  }

  async #createSnapshot(
    { settingsText, variables, roots }: Survey,
    store: BackupStore,
    entries: readonly BackupEntry[],
    signal: AbortSignal,
  ): Promise<Snapshot> {
    const { installation, state } = this.#deps;
    const read = await installation.readFiles(roots);
    const last = read.omitted.length > 0 ? entries.find(({ blob }) => blob !== null) : undefined;
    const previous = last && (await store.read(last, signal).catch(ignoreFault));
    const backup: ControllerBackup = {
      format: BACKUP_FORMAT,
      version: CONTENTS_VERSION,
      ...describeSetup(this.#deps, settingsText, variables, previous ? keepOmitted(read, previous) : read),
      ...installation.dumpState(listUnsavedKeys(state)),
      outcomes: listOutcomes(this.#deps),
      running: this.#running,
    };
    return { sealed: await installation.seal.seal(JSON.stringify(backup)), omitted: read.omitted };
  }
}

/** A file that is needed but cannot be read now, as on a disk that is not mounted, keeps its last saved content. */
function keepOmitted(read: SavedFiles, previous: SavedFiles): SavedFiles {
  const kept = previous.files.filter(
    ({ path }) =>
      read.omitted.some((omitted) => isWithin(path, omitted.path)) && !read.files.some((file) => file.path === path),
  );
  return { ...read, files: [...read.files, ...kept], folders: { ...previous.folders, ...read.folders } };
}
