// Runs the programs that build a release.
import { execFileSync } from 'node:child_process';
import { resolve } from 'node:path';

export const ROOT = resolve(import.meta.dirname, '../..');

/** Returns the standard output, and throws if the program fails. The program's own messages go to the terminal. */
export function runProgram(program: string, args: readonly string[], cwd: string = ROOT): string {
  return execFileSync(program, args, {
    cwd,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 2],
    maxBuffer: 64 * 1024 ** 2,
  });
}
