// Runs the built program as a controller while a benchmark measures it.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { BenchFleet } from './fleet.ts';
import { getEnvironment, getProgram } from './program.ts';

export interface RunningController {
  readonly pid: number;
  /** Resolves once the controller has logged this many more entries that match. Rejects if it exits first. */
  waitForLog(pattern: RegExp, count?: number): Promise<void>;
}

export async function withController<T>(
  fleet: BenchFleet,
  measure: (controller: RunningController) => Promise<T>,
): Promise<T> {
  const child = spawn(getProgram(), ['run', '--settle', '1s', '--log-format', 'text'], {
    env: getEnvironment(fleet),
    cwd: fleet.dir,
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const exited = once(child, 'exit');
  const lines = createInterface(child.stderr)[Symbol.asyncIterator]();
  const waitForLog = async (pattern: RegExp, count = 1): Promise<void> => {
    for (let seen = 0; seen < count;) {
      const { done, value } = await lines.next();
      if (done) throw new Error(`the controller exited before it logged ${pattern}`);
      if (pattern.test(value)) seen += 1;
    }
  };
  try {
    return await measure({ pid: child.pid!, waitForLog });
  } finally {
    child.kill();
    await exited;
  }
}
