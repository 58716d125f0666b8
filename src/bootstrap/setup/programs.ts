// Runs the programs of `windlass setup`, as this user or as the owner of the checkout.
import { homedir } from 'node:os';
import { resolve } from 'node:path';
import { actAsOwner } from '../../adapters/git/clone/owner.ts';
import type { CloneOptions } from '../../adapters/git/clone/run-git.ts';
import { ProcessError, type Run, type RunOutput, run } from '../../adapters/process/run.ts';
import { Fault } from '../../core/fault.ts';
import { PACKAGED_PROGRAMS } from '../../core/setup/debian-package.ts';

/** The time limit of each program. It is longer than the time that the systemd unit gives a controller to stop. */
const DEADLINE_MS = 12 * 60_000;

export type ProgramResult = Pick<RunOutput, 'exitCode' | 'stdout' | 'stderr'>;

export interface Owner {
  readonly home: string;
  /** Empty for root. */
  readonly name: string;
  /** False if root works in the checkout of an account that has not called sudo. */
  readonly isCaller: boolean;
  run(command: readonly string[], variables?: Readonly<Record<string, string>>): Promise<ProgramResult>;
}

/** Whether this program comes from the Debian package, whose command supplies its own Node.js and restic. */
export const isDebianPackage = (): boolean => process.execPath === PACKAGED_PROGRAMS.node;

/** The words that start this program again. */
export const getOwnCommand = (): readonly string[] =>
  isDebianPackage() ? [PACKAGED_PROGRAMS.windlass] : [process.execPath, resolve(process.argv[1] ?? '')];

/** A program that cannot be started counts as one that failed. */
export async function runProgram(
  [program = '', ...args]: readonly string[],
  cwd = '/',
  variables: NodeJS.ProcessEnv = process.env,
  start: Run = run,
): Promise<ProgramResult> {
  const inherited = Object.entries(variables).filter(([name]) => !name.startsWith('WINDLASS_'));
  const env = Object.fromEntries(inherited) as Record<string, string>;
  return await start({ program, args, cwd, env, deadlineMs: DEADLINE_MS }).catch((error: unknown) => {
    if (!(error instanceof ProcessError)) throw error;
    return { exitCode: -1, stdout: '', stderr: error.message };
  });
}

export const createSetupFault = (summary: string, output: string): Fault =>
  new Fault('SETUP_FAILED', summary, { data: { log: output.trimEnd().split('\n').slice(-12) } });

/**
 * Finds the owner of the checkout, as whom setup runs git. Under sudo, git needs the owner's identity and credentials,
 * and must leave no file of root in the checkout.
 */
export async function findOwner(checkout: string | null): Promise<Owner> {
  // The environment is copied before `openSetupHost` changes it, so that the owner's programs keep the SSH agent and
  // never get the secrets of the service.
  const own: CloneOptions = { folder: checkout ?? '/', run, env: { ...process.env } };
  const { owner, folder, env, run: start } = checkout === null ? own : await actAsOwner(own);
  return {
    home: (owner && env['HOME']) || homedir(),
    name: owner?.name ?? (process.getuid?.() === 0 ? '' : (env['USER'] ?? '')),
    isCaller: owner?.isCaller ?? true,
    run: (command, variables) => runProgram(command, folder, { ...env, ...variables }, start),
  };
}
