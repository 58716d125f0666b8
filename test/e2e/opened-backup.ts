// Runs `windlass backups open` in the background, as a person would in a second terminal.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { onTestFinished } from 'vitest';
import { PROGRAM } from '../program.ts';

export interface OpenedInBackground {
  readonly copy: string;
  readonly warnings: readonly string[];
  readonly ports: readonly { readonly service: string; readonly port: number; readonly address: string }[];
  readonly databases: readonly { readonly service: string; readonly command: string }[];
  /** Sends the signal and returns the exit code. */
  end(signal: NodeJS.Signals): Promise<number | null>;
}

/** Resolves once the copy is ready. */
export async function openInBackground(...args: readonly string[]): Promise<OpenedInBackground> {
  const child = spawn(process.execPath, [PROGRAM, 'backups', 'open', ...args, '-o', 'json']);
  const closed = once(child, 'close');
  const end = async (signal: NodeJS.Signals): Promise<number | null> => {
    child.kill(signal);
    await closed;
    return child.exitCode;
  };
  onTestFinished(async () => void (await end('SIGTERM')));
  let [out, err] = ['', ''];
  child.stderr.on('data', (chunk) => (err += chunk));
  return new Promise((resolve, reject) => {
    child.stdout.on('data', (chunk) => {
      out += chunk;
      if (out.endsWith('\n}\n')) resolve({ ...JSON.parse(out), end });
    });
    void closed.then(() => reject(new Error(`the command exited with ${child.exitCode}:\n${err}`)));
  });
}

/** Runs a command as it was printed, in a shell, and returns its output. */
export async function runPrinted(command: string, input: string): Promise<string> {
  const script = `windlass() { "$NODE" "$PROGRAM" "$@"; }; sudo() { "$@"; }; ${command}`;
  const running = promisify(execFile)('sh', ['-c', script], {
    env: { ...process.env, NODE: process.execPath, PROGRAM },
  });
  running.child.stdin?.end(input);
  return (await running).stdout;
}

export const readPage = async (address: string | undefined, path: string): Promise<string> =>
  (await fetch(`http://${address}${path}`, { headers: { connection: 'close' } })).text();
