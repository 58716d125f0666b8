// Runs the programs of `windlass setup`, as this user or as the owner of the checkout.
import { statSync } from 'node:fs';
import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { ProcessError, type RunOutput, run } from '../../adapters/process/run.ts';
import { Fault } from '../../core/fault.ts';

/** Longer than the time that the unit gives a controller to stop. */
const DEADLINE_MS = 12 * 60_000;

export type ProgramResult = Pick<RunOutput, 'exitCode' | 'stdout' | 'stderr'>;

export interface Owner {
  readonly home: string;
  /** Empty for root. */
  readonly name: string;
  run(command: readonly string[], variables?: Readonly<Record<string, string>>): Promise<ProgramResult>;
}

/** The words that start this program again. */
export const getOwnCommand = (): readonly string[] => [process.execPath, resolve(process.argv[1] ?? '')];

/** A program that cannot be started counts as one that failed. */
export async function runProgram(
  [program = '', ...args]: readonly string[],
  cwd = '/',
  variables: NodeJS.ProcessEnv = process.env,
): Promise<ProgramResult> {
  const inherited = Object.entries(variables).filter(([name]) => !name.startsWith('WINDLASS_'));
  const env = Object.fromEntries(inherited) as Record<string, string>;
  return await run({ program, args, cwd, env, deadlineMs: DEADLINE_MS }).catch((error: unknown) => {
    if (!(error instanceof ProcessError)) throw error;
    return { exitCode: -1, stdout: '', stderr: error.message };
  });
}

export const createSetupFault = (summary: string, output: string): Fault =>
  new Fault('SETUP_FAILED', summary, { data: { log: output.trimEnd().split('\n').slice(-12) } });

/** Under sudo, git needs the owner's identity and credentials, and must leave no file of root in the checkout. */
export async function findOwner(checkout: string | null): Promise<Owner> {
  const uid = checkout !== null && process.getuid?.() === 0 ? statSync(join(checkout, '.git')).uid : 0;
  const entry = uid === 0 ? '' : (await runProgram(['getent', 'passwd', String(uid)])).stdout;
  const [name = '', , , gid = '', , home = homedir()] = entry.split(':');
  const prefix = name === '' ? [] : ['setpriv', '--reuid', String(uid), '--regid', gid, '--init-groups', '--'];
  // The environment is copied before `openSetupHost` changes it, so that the owner's programs keep the SSH agent and
  // never get the secrets of the service.
  const shell = { ...process.env, ...(name !== '' && { HOME: home, USER: name, LOGNAME: name }) };
  return {
    home,
    name: name || (process.getuid?.() === 0 ? '' : (process.env['USER'] ?? '')),
    run: (command, variables) => runProgram([...prefix, ...command], checkout ?? '/', { ...shell, ...variables }),
  };
}
