// Lets a benchmark sign requests.
import { execFileSync } from 'node:child_process';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { BenchFleet } from './fleet.ts';
import { getProgram } from './program.ts';

/** Runs a command as the signer does, in the repository. */
export const runInClone = (fleet: BenchFleet, ...args: readonly string[]): string =>
  execFileSync(getProgram(), args, { cwd: fleet.repo, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });

/** Configures a controller that trusts one admin, whose own approval is enough. */
export function setUpTrust(fleet: BenchFleet): void {
  const key = join(fleet.dir, 'key');
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', 'bench', '-f', key]);
  appendFileSync(
    join(fleet.repo, '.git/config'),
    `[user]\nname = bench\nemail = bench@localhost\nsigningkey = ${key}.pub\n[gpg]\nformat = ssh\n`,
  );
  const trust = runInClone(fleet, 'trust', 'init', '--admin', `bench=${key}.pub`, '--threshold', '1');
  writeFileSync(
    join(fleet.dir, 'windlass.yaml'),
    `apiVersion: windlass/v1
kind: Controller
sources: [{ url: ${JSON.stringify(fleet.repo)}, ref: main }]
reconcile: { settle: 0s }
${trust}`,
  );
}
