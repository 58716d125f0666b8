// Passes on each line of a task's output once.
import type { LogLine } from '../../ports/container-engine.ts';
import type { Swarm } from '../../ports/swarm.ts';

const ALL_LINES = 2 ** 31 - 1;

/**
 * Follows a task's log while the task runs, and reads the log again when it has ended. A followed log does not end with
 * its task, so only the second reading is known to be complete. Following is needed too, because Swarm deletes the log
 * of a job that is stopped.
 */
export class TaskOutput {
  readonly #swarm: Swarm;
  readonly #taskId: string;
  readonly #onLine: (line: LogLine) => void;
  readonly #passed = { stdout: 0, stderr: 0 };
  readonly #stop = new AbortController();
  #following: Promise<void> | null = null;

  constructor(swarm: Swarm, taskId: string, onLine: (line: LogLine) => void) {
    this.#swarm = swarm;
    this.#taskId = taskId;
    this.#onLine = onLine;
  }

  follow(): void {
    // `readRest` reads what a broken stream missed.
    this.#following ??= this.#read(true, this.#stop.signal).catch(() => {});
  }

  async stopFollowing(): Promise<void> {
    this.#stop.abort();
    await this.#following;
  }

  /** Passes on the lines that following the log has missed. Call it after the task has ended. */
  async readRest(signal: AbortSignal): Promise<void> {
    await this.stopFollowing();
    await this.#read(false, signal);
    signal.throwIfAborted();
  }

  async #read(follow: boolean, signal: AbortSignal): Promise<void> {
    const seen = { stdout: 0, stderr: 0 };
    for await (const line of this.#swarm.taskLogs(this.#taskId, { tail: ALL_LINES, follow, signal })) {
      // An aborted stream may end with part of a line.
      if (signal.aborted) return;
      if (++seen[line.stream] <= this.#passed[line.stream]) continue;
      this.#passed[line.stream]++;
      this.#onLine(line);
    }
  }
}
