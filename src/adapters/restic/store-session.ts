// Runs restic on the repository inside an archive store, and reports the store's own errors in place of restic's.
import { Fault } from '../../core/fault.ts';
import type { RepositoryFiles } from './repository-files.ts';
import type { RestBridge } from './rest-bridge.ts';
import { Restic, type ResticOptions, type ResticSource } from './restic.ts';

export type SessionOptions = Pick<ResticOptions, 'programs' | 'program' | 'cacheDirectory'> & {
  readonly files: RepositoryFiles;
  /** Runs before a repository is created at `url`, and throws to forbid that. */
  readonly beforeCreating?: ((url: string) => Promise<void>) | undefined;
};

/**
 * The time limit of a restic command is long, because the command waits for the store, which has its own deadlines and
 * retries.
 */
const CALL_TIMEOUT_MS = 30 * 60_000;

export class StoreSession {
  readonly files: RepositoryFiles;
  readonly restic: Restic;
  /** Runs restic without its local cache, so that it reads what the store really has. */
  readonly uncached: Restic;
  /** Every command must get this signal, which also aborts when the store fails. */
  readonly signal: AbortSignal;
  readonly #bridge: RestBridge;

  static async open(options: SessionOptions, signal: AbortSignal | undefined): Promise<StoreSession> {
    const { RestBridge } = await import('./rest-bridge.ts');
    const session = new StoreSession(options, await RestBridge.start(options.files), signal);
    try {
      await session.restic.checkVersion(signal);
    } catch (error) {
      session.close();
      throw error;
    }
    return session;
  }

  static async use<T>(
    options: SessionOptions,
    signal: AbortSignal | undefined,
    work: (session: StoreSession) => Promise<T>,
  ): Promise<T> {
    const session = await StoreSession.open(options, signal);
    try {
      return await work(session);
    } catch (error) {
      throw session.explain(error);
    } finally {
      session.close();
    }
  }

  private constructor({ files, ...options }: SessionOptions, bridge: RestBridge, signal: AbortSignal | undefined) {
    const settings = {
      ...options,
      repository: bridge.address,
      passwordFile: null,
      callMs: CALL_TIMEOUT_MS,
      stallMs: CALL_TIMEOUT_MS,
    };
    this.files = files;
    this.restic = new Restic(settings);
    this.uncached = new Restic({ ...settings, cacheDirectory: null });
    this.signal = AbortSignal.any([bridge.failure, ...(signal ? [signal] : [])]);
    this.#bridge = bridge;
  }

  /** Lets the restic of another session read this repository. */
  get source(): ResticSource {
    return { repository: this.#bridge.address, passwordFile: null };
  }

  get sentBytes(): number {
    return this.#bridge.sentBytes;
  }

  get hasFoundDamage(): boolean {
    return this.#bridge.hasFoundDamage;
  }

  runLocking(command: () => Promise<void>): Promise<void> {
    return this.restic.runLocking(command, this.signal);
  }

  /** Returns the error to throw for a failed command. */
  explain(error: unknown): unknown {
    const { failure, hasFoundDamage } = this.#bridge;
    if (failure.aborted) return failure.reason;
    if (!(error instanceof Fault) || !hasFoundDamage) return error;
    if (error.code === 'REPOSITORY_REFUSED') return unusableRepositoryFault(this.files);
    if (error.code !== 'ARCHIVE_FAILED') return error;
    return new Fault('ARCHIVE_DAMAGED', `${this.files.url} has a missing or damaged file: ${error.message}`);
  }

  close(): void {
    this.#bridge.close();
  }
}

export const unusableRepositoryFault = ({ url }: RepositoryFiles): Fault =>
  new Fault(
    'ARCHIVE_DAMAGED',
    `the restic repository ${url} has lost its key or its config; if that file cannot come back, move that folder away, run \`windlass backups accept\` for its store, and replicate its archives again by their IDs`,
  );
