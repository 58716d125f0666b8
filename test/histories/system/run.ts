// Runs a program to its end.
import { execFile } from 'node:child_process';
import { SLOWDOWN } from './slowdown.ts';

export interface Output {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

const GIT = {
  GIT_CONFIG_GLOBAL: '/dev/null',
  GIT_AUTHOR_NAME: 'Anna',
  GIT_AUTHOR_EMAIL: 'anna@example.invalid',
  GIT_COMMITTER_NAME: 'Anna',
  GIT_COMMITTER_EMAIL: 'anna@example.invalid',
};

/** Leaves out the variables that would configure Windlass, Compose or a generated project. */
export const readEnvironment = (): NodeJS.ProcessEnv => ({
  ...Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(WINDLASS|COMPOSE_|(TOKEN|SUBNET|HOST_DATA)$)/.test(name)),
  ),
  ...GIT,
});

export function tryRun([program, ...args]: readonly string[], cwd: string, env: object = {}): Promise<Output> {
  return new Promise((resolve) => {
    const options = { cwd, env: { ...readEnvironment(), ...env }, timeout: 180_000 * SLOWDOWN };
    execFile(program!, args, options, (error, out, err) =>
      resolve({ code: error ? Number(error.code ?? -1) : 0, out, err }),
    ).stdin?.end();
  });
}

/** Returns the standard output, and throws if the program fails. */
export async function run(command: readonly string[], cwd: string, env: object = {}): Promise<string> {
  const { code, out, err } = await tryRun(command, cwd, env);
  if (code !== 0) throw new Error(`${command.join(' ')} exited with ${code}:\n${out}${err}`);
  return out;
}
