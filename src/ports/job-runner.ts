// Runs job containers beside a stack. They are found by name and are never part of the desired state.
// Every call returns only after its work has ended, and throws a Fault on failure.
import type { Readable, Writable } from 'node:stream';
import type { ContainerSettings } from '../core/hook/job.ts';
import type { JobLink } from '../core/hook/job-links.ts';
import type { Desired, Model } from '../core/state/desired.ts';
import type { LogLine } from './container-engine.ts';
import type { ExecRequest, JobState } from './hooks.ts';

/** The streams of a command that a person runs. They pass unchanged, and nothing is stored. */
export interface Terminal {
  readonly stdin: Readable;
  readonly stdout: Writable;
  readonly stderr: Writable;
  /**
   * Set if the command gets a pseudo-terminal. The function takes over the user's terminal, and reports its size at
   * once and on each change.
   */
  readonly openTty?: (onSize: (columns: number, rows: number) => void) => void;
}

/** A file or folder that is copied into a job's container before it starts. */
export interface JobFile {
  readonly path: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  /** Null for a folder. */
  readonly content: string | Uint8Array | null;
}

export interface JobInput extends ContainerSettings {
  /** Leaves the start of the container to `attach`. */
  readonly interactive?: { readonly hasTty: boolean } | undefined;
  readonly name: string;
  /** The project's earlier job containers with the same owner and `home` are removed first. */
  readonly owner: string;
  /** The parent of this controller's project folders. It tells controllers on the same engine apart. */
  readonly home: string;
  readonly desired: Desired;
  readonly model: Model;
  /** Overrides the service's environment. Secret references are already resolved. */
  readonly environment: Readonly<Record<string, string>>;
  readonly links?: readonly JobLink[];
  /** The files to copy into the container, in this order. They may also go into the job's volumes. */
  readonly files?: readonly JobFile[];
  /**
   * Set for a second instance of a server. It gets its service's `init` and limits, and the kernel kills it before the
   * live one if the host runs out of memory.
   */
  readonly isExpendableServer?: boolean;
  /** How long the exited container is kept. With null it is kept until the next job of the same owner. */
  readonly ttlMs: number | null;
}

export interface JobRunner {
  /**
   * Creates missing networks and volumes as Compose would, and starts the job. Idempotent for the same name. Throws
   * IMAGE_MISSING.
   */
  start(input: JobInput, signal: AbortSignal): Promise<void>;
  /** Streams the job's output from the start and returns its exit code. Aborting leaves the container running. */
  watch(name: string, onLine: (line: LogLine) => void, signal: AbortSignal): Promise<number>;
  /** Starts an `interactive` job and returns its exit code. Aborting leaves the container running. */
  attach(name: string, terminal: Terminal, signal: AbortSignal): Promise<number>;
  /** Runs a command in any running container and returns its exit code. Aborting kills the command. */
  exec(
    container: string,
    input: Pick<ExecRequest, 'command' | 'user'>,
    terminal: Terminal,
    signal: AbortSignal,
  ): Promise<number>;
  find(name: string, signal: AbortSignal): Promise<JobState>;
  /** Stops the job, kills it after a few seconds, and returns once it has exited. */
  kill(name: string, signal: AbortSignal): Promise<void>;
  /** Succeeds if the container was already removed. */
  remove(name: string, signal: AbortSignal): Promise<void>;
  /** Lists the exited jobs of projects below `home` whose `ttlMs` has passed. */
  expired(home: string, nowMs: number, signal: AbortSignal): Promise<readonly string[]>;
  close(): void;
}
