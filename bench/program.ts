// The built program, as users run it. WINDLASS names an existing build to measure instead.
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { BenchFleet } from './fleet.ts';

const ROOT = resolve(import.meta.dirname, '..');

let program = process.env['WINDLASS'];

/** Builds the program on first use, and returns its path. */
export function getProgram(): string {
  if (program === undefined) {
    execFileSync(process.execPath, [join(ROOT, 'scripts/build/package.mjs'), '--prepare'], { stdio: ['ignore', 2, 2] });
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

/** Times one command. A preloaded script reports the peak memory of its process. */
export function measureWindlass(
  fleet: BenchFleet,
  ...args: readonly string[]
): { output: string; elapsedMs: number; peakMib: number } {
  const [script, status] = [join(fleet.dir, 'report-memory.cjs'), join(fleet.dir, 'status')];
  writeFileSync(
    script,
    `const fs = require('node:fs');
     process.on('exit', () => fs.writeFileSync(${JSON.stringify(status)}, fs.readFileSync('/proc/self/status')));`,
  );
  const env = { ...getEnvironment(fleet), NODE_OPTIONS: `--require ${JSON.stringify(script)}` };
  const program = getProgram();
  // No measurement must pay for the writes or deletions of the one before.
  execFileSync('sync');
  const startedAt = performance.now();
  const output = execFileSync(program, args, { env, cwd: fleet.dir, encoding: 'utf8', stdio: 'pipe' });
  const elapsedMs = performance.now() - startedAt;
  const peakKib = Number(/^VmHWM:\s*(\d+)/m.exec(readFileSync(status, 'utf8'))?.[1]);
  return { output: output.trim(), elapsedMs, peakMib: Math.round(peakKib / 1024) };
}
