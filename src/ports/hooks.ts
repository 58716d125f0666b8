// The operations that hooks perform on one stack, and the journal of hook runs.
// Every call stops its work when its signal aborts, and returns or throws only after the work has stopped.
import type { ContainerJob, HttpCall } from '../core/hook/job.ts';
import type { HookRun, HookState } from '../core/hook/run-state.ts';
import type { LogLine } from './container-engine.ts';

export interface JobRequest {
  /** The container name, which is unique to this attempt. */
  readonly name: string;
  /**
   * Identifies the job across attempts and runs. Containers with the same owner are removed before a new one is
   * created.
   */
  readonly owner: string;
  /** Runtime references in the job's environment are resolved. The implementation resolves the secret references. */
  readonly job: ContainerJob;
  /** On Compose, only creates the container, for `JobRunner.attach`. */
  readonly interactive?: { readonly hasTty: boolean };
}

export type JobState =
  | { readonly kind: 'absent' }
  /** The container exists and has not exited. */
  | { readonly kind: 'created' | 'running' }
  | { readonly kind: 'ended'; readonly exitCode: number };

export interface ExecRequest {
  readonly service: string;
  readonly command: readonly string[];
  readonly user: string | null;
  readonly environment: Readonly<Record<string, string>>;
  /**
   * A marker in the command's environment, by which `endExec` finds processes that a crashed controller left running.
   */
  readonly mark: string;
  /** Called when the command's container is found, just before the command starts. */
  readonly onStart?: () => void;
}

export interface HttpResponse {
  readonly status: number;
  /** The first 64 KiB of the response body. */
  readonly body: string;
}

export interface HookPorts {
  /** Counts the service's containers that are running or are meant to be. */
  replicas(service: string, signal: AbortSignal): Promise<number>;
  /** Starts or stops containers to reach `count`, without waiting for health or firing hooks. Idempotent. */
  scale(service: string, count: number, signal: AbortSignal): Promise<void>;
  /** Lists the replica numbers of the service's containers, in any state. */
  numbers(service: string, signal: AbortSignal): Promise<readonly number[]>;
  /** Removes the service's stopped containers whose replica number is not listed. Idempotent. */
  removeOthers(service: string, numbers: readonly number[], signal: AbortSignal): Promise<void>;
  /** Whether this is a completed one-shot service, which would repeat its work if it were started again. */
  hasFinished(service: string, signal: AbortSignal): Promise<boolean>;
  /**
   * Lists the services that are not healthy or, without a healthcheck, not running. Pass null to check all services.
   */
  unhealthy(services: readonly string[] | null, signal: AbortSignal): Promise<readonly string[]>;

  /** A finished job could start again, so it is removed once its result is stored, whatever its `delete_policy`. */
  readonly removesEveryJob?: true;
  /** Removes the containers of earlier attempts, then creates and starts the job. Idempotent for the same name. */
  startJob(request: JobRequest, signal: AbortSignal): Promise<void>;
  /** Reads the secrets that `startJob` reads, so that they are redacted from a job that another process started. */
  loadJobSecrets(job: ContainerJob, signal: AbortSignal): Promise<void>;
  /** Streams the job's output from the start and returns its exit code. Aborting leaves the container running. */
  watchJob(name: string, onLine: (line: LogLine) => void, signal: AbortSignal, onStart?: () => void): Promise<number>;
  findJob(name: string, signal: AbortSignal): Promise<JobState>;
  /** Returns when the job and its child processes have stopped. Does nothing for an exited or missing job. */
  killJob(name: string, signal: AbortSignal): Promise<void>;
  removeJob(name: string, signal: AbortSignal): Promise<void>;

  /** Returns the exit code. When aborted, it first terminates the command and its child processes. */
  exec(request: ExecRequest, onLine: (line: LogLine) => void, signal: AbortSignal): Promise<number>;
  /** Whether any process has the marker in its environment. */
  isExecRunning(request: Pick<ExecRequest, 'service' | 'mark'>, signal: AbortSignal): Promise<boolean>;
  /** Terminates all processes that have the marker in their environment. */
  endExec(request: Pick<ExecRequest, 'service' | 'mark'>, signal: AbortSignal): Promise<void>;

  http(call: HttpCall, signal: AbortSignal): Promise<HttpResponse>;
  /** Backs up the stack without firing its backup hooks. The action times out at `untilMs`. */
  backup(reason: string, signal: AbortSignal, untilMs: number): Promise<void>;
}

/** The stored result of a successful action with `once`. */
export interface OnceRecord {
  readonly digest: string;
  readonly halted: boolean;
  readonly outputs: Readonly<Record<string, string>>;
}

/** Each write is on disk (fsync) when its call returns. */
export interface HookJournal {
  load(runKey: string): HookState | null;
  save(runKey: string, state: HookState): void;
  clear(runKey: string): void;
  /** Lists the runs that were not cleared: running, interrupted, or finished but not yet reported. */
  all(): readonly HookState[];
  ranOnce(actionKey: string): OnceRecord | null;
  saveRanOnce(actionKey: string, ran: OnceRecord): void;
  /** The log survives `clear` and is kept until the phase runs again. */
  saveLog(run: HookRun, log: StoredActionLog): void;
  clearLogs(run: HookRun): void;
  /** Returns the logs of the phase's latest run, in action order. */
  logs(stack: string, phase: string): readonly StoredActionLog[];
}

/** The bounded, redacted log of one action. */
export interface StoredActionLog {
  /** The action's ID, such as `3` or `3/then/1`. */
  readonly id: string;
  readonly name: string;
  readonly text: string;
}
