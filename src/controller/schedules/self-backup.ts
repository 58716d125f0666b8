// Keeps the controller's own backups current in the background. It also stops this controller once `windlass bootstrap`
// has set up a successor from those backups.
import { raceAbort, waitAtMost } from '../../core/async/race.ts';
import { asFault } from '../../core/fault.ts';
import { isBackingOff } from '../../core/status/backoff.ts';
import { hasElapsed } from '../../core/status/stored-times.ts';
import type { BackupStore } from '../../operations/archive/own-backup-store.ts';
import { type BackupDependencies, canBackUp, recordVariables } from '../../operations/self-backup/collect-setup.ts';
import {
  type CopyResult,
  createReplacedFault,
  findOtherSettings,
  REFRESH_MS,
  REMOTE_CHECK_MS,
  SelfBackup,
} from '../../operations/self-backup/self-backup.ts';
import type { BackupPlace } from '../../ports/installation.ts';
import type { ControllerScope } from '../scope.ts';
import type { DueRun, DueWork } from './due-loop.ts';

/** How often the controller checks whether its state has changed. */
const SELF_BACKUP_CHECK_MS = 2_000;
/** A backup waits until the controller's state has stopped changing, but no longer than this. */
const MAX_DELAY_MS = 30_000;
/** Folder stores are checked as often as the source is polled, within these limits. */
const [MIN_LIST_MS, MAX_LIST_MS] = [5_000, 60_000];
/** How long an unreachable store may delay the start and the end of the controller. */
const MAX_WAIT_MS = 15_000;

interface Changes {
  readonly mark: string;
  /** Whether nothing has changed since the last check. */
  readonly isResting: boolean;
}

interface StoreProgress {
  listedAtMs: number;
  /** When the store was first found to lack a change, or null. */
  behindSinceMs: number | null;
  readonly answeredProbes: Set<string>;
  work: Promise<void> | null;
}

export class SelfBackupSchedule implements DueWork {
  readonly listMs = SELF_BACKUP_CHECK_MS;
  readonly #replaced = new AbortController();
  /** Aborts with CONTROLLER_REPLACED once a store shows that another controller has taken over from this one. */
  readonly replaced = this.#replaced.signal;
  readonly #scope: ControllerScope;
  readonly #folderCheckMs: number;
  readonly #progress = new Map<string, StoreProgress>();
  readonly #ended = new AbortController();
  #backup: SelfBackup | null = null;
  #lastMark = '';
  /**
   * The controller's encrypted environment variables in the state, as this process last left them. If another process
   * has changed them, they are recorded again.
   */
  #variables: string | null | undefined;
  #lastProblem: string | null = null;

  constructor(scope: ControllerScope, pollMs: number | null) {
    this.#scope = scope;
    this.#folderCheckMs = Math.min(MAX_LIST_MS, Math.max(MIN_LIST_MS, pollMs ?? MAX_LIST_MS));
  }

  /** Whether the controller backs itself up. Writing the first recovery kit turns these backups on. */
  get isEnabled(): boolean {
    const { deps } = this.#scope;
    return canBackUp(deps) && deps.state.controller.selfBackup.get() !== null;
  }

  /**
   * Throws CONTROLLER_REPLACED if a store shows that another controller has taken over. A host that comes back after an
   * outage must not deploy, or run requests, before it has checked this.
   */
  async assertNotReplaced(): Promise<void> {
    const { deps } = this.#scope;
    const record = deps.state.controller.selfBackup.get();
    if (record === null || !canBackUp(deps)) return;
    if (record.replacedAtMs !== undefined) throw createReplacedFault(record.replacedAtMs);
    const backup = new SelfBackup(deps, record.id, null);
    const listings = backup.stores.map((store) => backup.list(store).catch((error) => this.#noteReplacement(error)));
    await waitAtMost(deps.clock, MAX_WAIT_MS, Promise.all(listings));
    this.replaced.throwIfAborted();
  }

  /**
   * Aborts `replaced` if a store shows a successor. Call it before work that two controllers must not both do, because
   * the last check of a remote store may be a while ago. Never throws.
   */
  async checkForSuccessor(): Promise<void> {
    const { state, clock } = this.#scope.deps;
    const backup = this.#backup;
    if (backup === null) return;
    const checks = backup.stores
      .filter(({ name }) => !state.controller.backupCopies.get(name)?.failing)
      .map((store) => backup.list(store).catch((error) => this.#noteReplacement(error)));
    await waitAtMost(clock, MAX_WAIT_MS, Promise.all(checks));
  }

  /** Each store has its own lane, so that one that hangs delays no other. */
  async listDue(): Promise<readonly DueRun[]> {
    const deps = this.#findUsable();
    if (deps === null) return [];
    this.#backup ??= this.#openBackup(deps);
    const backup = this.#backup;
    let changes: Promise<Changes> | undefined;
    return backup.stores.map((store) => ({
      id: `backing the controller up to ${store.name}`,
      lane: `controller backup in ${store.name}`,
      mayStart: () => true,
      run: () => {
        changes ??= this.#findChanges(deps, backup);
        const work = changes
          .then((found) => this.#update(backup, store, found))
          .catch((error: unknown) => this.#handleError(error));
        this.#getProgress(store).work = work;
        // At a shutdown, `finish` takes the work over and limits the wait for it.
        return raceAbort(work, this.#scope.stop);
      },
    }));
  }

  #openBackup(deps: BackupDependencies): SelfBackup {
    const id = deps.state.controller.selfBackup.get()?.id ?? '';
    // A bootstrap waits this long for a sign of life, and it may reach only the store that is checked least often.
    const checkMs = Math.max(...deps.installation.openPlaces(id).map((place) => this.#getCheckMs(place)));
    return new SelfBackup(deps, id, { owner: deps.settings.owner, checkMs });
  }

  #getCheckMs({ changes }: BackupPlace): number {
    return changes === null ? this.#folderCheckMs : REMOTE_CHECK_MS;
  }

  async #findChanges(deps: BackupDependencies, backup: SelfBackup): Promise<Changes> {
    const { variables } = deps.state.controller;
    if (this.#variables !== variables.get()) {
      await recordVariables(deps, 'replace');
      this.#variables = variables.get();
    }
    const mark = await backup.mark();
    const isResting = mark === this.#lastMark;
    this.#lastMark = mark;
    this.#lastProblem = null;
    return { mark, isResting };
  }

  async #update(backup: SelfBackup, store: BackupStore, { mark, isResting }: Changes): Promise<void> {
    const { state, clock } = this.#scope.deps;
    const progress = this.#getProgress(store);
    const copy = state.controller.backupCopies.get(store.name);
    const nowMs = clock.nowMs();
    if (copy?.failing && isBackingOff(copy.failing.nextMs, nowMs)) return;
    progress.behindSinceMs = copy?.mark === mark ? null : (progress.behindSinceMs ?? nowMs);
    const hasChanged =
      progress.behindSinceMs !== null && (isResting || hasElapsed(progress.behindSinceMs, MAX_DELAY_MS, nowMs));
    let isDue = hasChanged || copy?.failing !== undefined || hasElapsed(copy?.atMs ?? 0, REFRESH_MS, nowMs);
    if (!isDue && hasElapsed(progress.listedAtMs, this.#getCheckMs(store.place), nowMs)) {
      progress.listedAtMs = nowMs;
      try {
        const entries = await backup.check(store);
        const probes = entries.filter(({ id, blob }) => blob === null && !progress.answeredProbes.has(id));
        for (const { id } of probes) progress.answeredProbes.add(id);
        isDue = probes.length > 0 || entries.every(({ blob }) => blob === null);
      } catch (error) {
        if (this.#noteReplacement(error) || this.#ended.signal.aborted) return;
        return this.#report(backup.recordFailure(store, asFault(error, 'ARCHIVE_FAILED')));
      }
    }
    if (!isDue) return;
    this.#report(await backup.copyTo(store, this.#ended.signal));
    progress.behindSinceMs = null;
  }

  /**
   * Backs up the last changes when the controller ends, with the note that no controller runs any more. Never throws.
   */
  async finish(isSinglePass: boolean): Promise<void> {
    const { clock } = this.#scope.deps;
    const work = async (): Promise<void> => {
      const deps = this.#findUsable();
      if (deps === null) return;
      const { selfBackup, backupCopies } = deps.state.controller;
      // `run --once` may have been started by hand, without the environment variables that its timer sets. It therefore
      // adds to the recorded variables, and does not replace them.
      if (isSinglePass) await recordVariables(deps, 'add');
      const backup = new SelfBackup(deps, selfBackup.get()?.id ?? '', null);
      const mark = await backup.mark();
      const copyIfDue = async (store: BackupStore): Promise<void> => {
        await this.#getProgress(store).work;
        const copy = backupCopies.get(store.name);
        if (copy?.mark === mark && !copy.failing && !hasElapsed(copy.atMs, REFRESH_MS, clock.nowMs())) return;
        this.#report(await backup.copyTo(store, this.#ended.signal));
      };
      await Promise.all(backup.stores.map(copyIfDue));
    };
    const finished = work().catch((error: unknown) => this.#handleError(error));
    await (isSinglePass ? finished : waitAtMost(clock, MAX_WAIT_MS, finished));
    this.#ended.abort();
  }

  /**
   * Returns the dependencies for a backup, or null if none may be taken: before the first recovery kit exists, while
   * the kit belongs to other settings, and after this controller has ended or been replaced.
   */
  #findUsable(): BackupDependencies | null {
    const { deps } = this.#scope;
    const record = deps.state.controller.selfBackup.get();
    if (record === null || !canBackUp(deps) || this.replaced.aborted || this.#ended.signal.aborted) return null;
    const mismatch = findOtherSettings(deps, record);
    if (mismatch !== null) this.#logOnce(`${mismatch}; write a new kit with \`windlass recovery-kit FILE\``);
    return mismatch === null ? deps : null;
  }

  #getProgress({ name }: BackupStore): StoreProgress {
    const progress = this.#progress.get(name) ?? {
      listedAtMs: 0,
      behindSinceMs: null,
      answeredProbes: new Set(),
      work: null,
    };
    this.#progress.set(name, progress);
    return progress;
  }

  #report({ failure, event }: CopyResult): void {
    const { reporter } = this.#scope;
    if (event) reporter.logEvent(event);
    else if (failure !== null) reporter.reportFailure({ reason: 'ControllerBackupFailed', message: failure });
  }

  #noteReplacement(error: unknown): boolean {
    const fault = asFault(error, 'ARCHIVE_FAILED');
    if (fault.code === 'CONTROLLER_REPLACED') this.#replaced.abort(fault);
    return this.replaced.aborted;
  }

  #handleError(error: unknown): void {
    if (!this.#noteReplacement(error) && !this.#ended.signal.aborted)
      this.#logOnce(asFault(error, 'FILES_FAILED').message);
  }

  #logOnce(problem: string): void {
    if (problem === this.#lastProblem) return;
    this.#lastProblem = problem;
    const message = `cannot back the controller up: ${problem}`;
    this.#scope.reporter.reportFailure({ reason: 'ControllerBackupFailed', message });
  }
}
