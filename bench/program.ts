// The built program, as users run it. WINDLASS names an existing build to measure instead.
import { execFileSync } from 'node:child_process';
import { join, resolve } from 'node:path';
import type { BenchFleet } from './fleet.ts';

const ROOT = resolve(import.meta.dirname, '..');

let program = process.env['WINDLASS'];

/** Builds the program on first use, and returns its path. */
export function getProgram(): string {
  if (program === undefined) {
    execFileSync(process.execPath, [join(ROOT, 'scripts/build.mjs'), '--prepare'], { stdio: ['ignore', 2, 2] });
    program = join(ROOT, 'dist/main.js');
  }
  return resolve(program);
}

export const getEnvironment = (fleet: BenchFleet): NodeJS.ProcessEnv => ({
  ...process.env,
  WINDLASS_SOURCE: fleet.repo,
  WINDLASS_STATE: join(fleet.dir, 'state'),
});

/** Runs one command in the fleet's folder and returns its output. Throws unless it exits with 0. */
export function runWindlass(fleet: BenchFleet, ...args: readonly string[]): string {
  return execFileSync(getProgram(), args, {
    env: getEnvironment(fleet),
    cwd: fleet.dir,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
    maxBuffer: 2 ** 26,
  });
}

/** The time of one whole process, in milliseconds. */
export function timeWindlass(fleet: BenchFleet, ...args: readonly string[]): number {
  getProgram();
  const startedAt = performance.now();
  runWindlass(fleet, ...args);
  return performance.now() - startedAt;
}
