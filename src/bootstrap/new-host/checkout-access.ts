// Lets git reach the repository from a new host, on which only the restored controller may have a login for it.

import { createHash } from 'node:crypto';
import { chownSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createCredentialReader, type SourceAccess } from '../../adapters/git/fetch/credentials.ts';
import { buildFetchEnvironment, quoteForShell, readNetworkEnvironment } from '../../adapters/git/git-command.ts';
import { parseAddress } from '../../adapters/git/source-address.ts';
import type { CheckoutPlan } from '../../app/self-backup/restored-host.ts';
import { Fault } from '../../core/fault.ts';
import type { Owner, ProgramResult } from '../setup/programs.ts';

export interface CheckoutSource {
  readonly url: string;
  /** Empty for the repository's default branch. */
  readonly ref: string;
  readonly access: SourceAccess;
  readonly stateDir: string;
}

/** Returns the program's output. */
export function requireSuccess(summary: string, { exitCode, stdout, stderr }: ProgramResult): string {
  if (exitCode === 0) return stdout;
  const cure = 'fix the cause and run the same command again, or name another clone with --checkout';
  throw new Fault('CLONE_REFUSED', summary, { data: { cure, log: stderr.trimEnd().split('\n').slice(-12) } });
}

const getKnownHostsFile = ({ access, stateDir }: CheckoutSource): string =>
  access.knownHostsFile ?? join(stateDir, 'git', 'known_hosts');

/** Returns the variables with which git logs in as the controller. `scratchDir` is a private folder. */
export async function buildControllerLogin(source: CheckoutSource, scratchDir: string): Promise<NodeJS.ProcessEnv> {
  const { url, access } = source;
  const address = parseAddress(url);
  const credentials = {
    ...(address.kind === 'http' && address.login),
    ...(await createCredentialReader(access, process.env)()),
    knownHostsFile: getKnownHostsFile(source),
  };
  const network = { ...readNetworkEnvironment(), ...(access.caFile && { GIT_SSL_CAINFO: access.caFile }) };
  // Git reads a local repository of another account only if a global setting allows that.
  const settings = join(scratchDir, 'gitconfig');
  writeFileSync(settings, '[safe]\ndirectory = *\n');
  return { ...buildFetchEnvironment(scratchDir, address, credentials, network), GIT_CONFIG_GLOBAL: settings };
}

/**
 * Gives the clone in which `owner` runs programs the least that it needs of the controller's access: nothing, what
 * identifies the server, or also the SSH key. A token is never copied, because git can ask for one. The owner must be
 * able to enter `scratchDir`, but not to write to it. Returns warnings.
 */
export async function shareAccess(
  plan: CheckoutPlan,
  source: CheckoutSource,
  owner: Owner,
  scratchDir: string,
): Promise<readonly string[]> {
  const { caFile, sshKeyFile } = source.access;
  // The copies stay outside the checkout, which a container may mount.
  const folder = join(
    plan.owner.home,
    '.config/windlass',
    `git-${createHash('sha256').update(plan.url).digest('hex').slice(0, 8)}`,
  );
  const copy = async (file: string, name: string): Promise<string> => {
    const [readable, path] = [join(scratchDir, name), join(folder, name)];
    writeFileSync(readable, readFileSync(file), { mode: 0o600 });
    chownSync(readable, plan.owner.uid, plan.owner.gid);
    requireSuccess(`cannot write ${path}`, await owner.run(['install', '-D', '-m', '600', '--', readable, path]));
    return path;
  };
  const configure = async (name: string, value: string): Promise<void> => {
    requireSuccess(`cannot set ${name}`, await owner.run(['git', 'config', '--local', name, value]));
  };
  const hasAccess = async (): Promise<boolean> =>
    (await owner.run(['git', 'ls-remote', 'origin', 'HEAD'], { GIT_TERMINAL_PROMPT: '0' })).exitCode === 0;

  const { kind } = parseAddress(source.url);
  if (kind === 'http' && caFile !== undefined) await configure('http.sslCAInfo', await copy(caFile, 'ca.pem'));
  if (kind !== 'ssh' || !existsSync(getKnownHostsFile(source)) || (await hasAccess())) return [];
  const knownHosts = await copy(getKnownHostsFile(source), 'known_hosts');
  const ssh = `ssh -o ${quoteForShell(`GlobalKnownHostsFile="${knownHosts}"`)}`;
  await configure('core.sshCommand', ssh);
  if (await hasAccess()) return [];
  if (!plan.mayShareKey || sshKeyFile === undefined) return [`${plan.owner.name} has no SSH key for ${plan.url}`];
  await configure('core.sshCommand', `${ssh} -i ${quoteForShell(await copy(sshKeyFile, 'key'))}`);
  return [
    `the checkout logs in with a copy of the controller's SSH key in ${folder}; to use your own, run \`git config --unset core.sshCommand\` in the checkout`,
  ];
}
