// Opens the host for `windlass setup`. Until it is closed, this process has the variables that the service will have.

import { chmodSync, existsSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createCredentialReader } from '../../adapters/git/fetch/credentials.ts';
import { buildFetchEnvironment } from '../../adapters/git/git-command.ts';
import { parseAddress } from '../../adapters/git/source-address.ts';
import { redactor } from '../../adapters/process/redact.ts';
import type { SetupHost } from '../../app/setup/setup-host.ts';
import type { Flags } from '../../cli/command.ts';
import type { Variables } from '../../core/self-backup/contents.ts';
import { parseEnvironment, selectVariables } from '../../core/self-backup/variables.ts';
import type { Draft } from '../../core/setup/draft.ts';
import type { Clone } from '../../ports/clone.ts';
import { getEnvironmentFile } from '../new-host/place-backup.ts';
import { parseConfigText } from '../settings/config-file.ts';
import { parseAccess, resolveAddress } from '../settings/source.ts';
import { findInstallation } from './find-installation.ts';
import { createSetupFault, findOwner, getOwnCommand, type Owner } from './programs.ts';
import { scanUnknownHost } from './scan-host-key.ts';
import { installService, planService } from './service.ts';
import { createAnswerTests } from './test-answers.ts';
import { inspectController, superviseStart } from './watch-controller.ts';
import { readIfExists, writeDraft } from './write-files.ts';

/**
 * The variables of the user's shell that the service will not have. windlass.yaml replaces those of Windlass, and the
 * SSH agent ends when the user logs out.
 */
const SHELL_ONLY = [
  'WINDLASS_SOURCE',
  'WINDLASS_OVERLAY',
  'WINDLASS_API_TOKEN',
  'WINDLASS_API_TOKEN_FILE',
  'SSH_AUTH_SOCK',
];
/** The variables that the service needs although a recovery kit leaves them out, because they describe this host. */
const OF_THIS_HOST = /^(?:DOCKER_(?:HOST|CONTEXT|CONFIG)|NODE_EXTRA_CA_CERTS|SSL_CERT_DIR)$/;

export async function openSetupHost(flags: Flags, clone: Clone | null, signal: AbortSignal): Promise<SetupHost> {
  const owner = await findOwner(clone?.folder ?? null);
  const found = await findInstallation(flags, clone, owner.home);
  const { settingsPath, stateDir, movedFrom } = found;
  const [shell, startDir] = [{ ...process.env }, process.cwd()];
  const known = parseEnvironment(readIfExists(getEnvironmentFile(settingsPath)) ?? '');
  for (const name of SHELL_ONLY) delete process.env[name];
  Object.assign(process.env, known);
  let written = movedFrom === null ? (found.text ?? null) : null;
  return {
    found,
    home: owner.home,
    ownerName: owner.name,
    ...createAnswerTests(found, clone, signal),
    readFile: async (path) => readIfExists(path),
    scanUnknownHost: (url, knownHosts) => scanUnknownHost(url, knownHosts, signal),
    hide: (value) => redactor.add(value),
    parseSource(url) {
      const address = parseAddress(resolveAddress(url));
      return address.kind === 'local' ? { kind: 'local', url: address.path } : address;
    },
    listNewVariables({ config }) {
      const local = Object.entries(process.env).filter(([name, value]) => value && OF_THIS_HOST.test(name));
      const needed = [...Object.entries(selectVariables(config, process.env)), ...local];
      return Object.fromEntries(needed.filter(([name]) => !Object.hasOwn(known, name))) as Variables;
    },
    async validate(draft) {
      await parseConfigText(settingsPath, draft.text);
    },
    inspectController: async () =>
      existsSync(join(stateDir, 'windlass.db'))
        ? inspectController({ state: stateDir, config: written === null ? undefined : settingsPath })
        : { isRunning: false, isCurrent: false, isKitCurrent: false },
    planService: () => planService(found),
    async write(draft, variables = {}) {
      writeDraft(draft, written, variables);
      // In the checkout, the old file would take precedence over the service's.
      if (movedFrom !== null && written === null) renameSync(movedFrom, `${movedFrom}.moved`);
      written = draft.text;
      process.chdir(found.workDir);
    },
    commitPolicy: (keys, ref) => commitPolicy(owner, keys, ref),
    recordSigningKey: async (key) =>
      (await owner.run(['git', 'config', '--local', 'windlass.signingKey', key])).exitCode === 0,
    push: (draft, remote, ref) => push(owner, draft, remote, ref),
    startService: (plan, needsRestart) =>
      superviseStart({ state: stateDir, config: settingsPath }, () => installService(plan, needsRestart), signal),
    close() {
      process.chdir(startDir);
      for (const name of Object.keys(known)) delete process.env[name];
      Object.assign(process.env, shell);
    },
  };
}

async function commitPolicy(owner: Owner, ...[keys, ref]: Parameters<SetupHost['commitPolicy']>): Promise<void> {
  // The owner must be able to read these public keys.
  const folder = mkdtempSync(join(tmpdir(), 'windlass-'));
  try {
    chmodSync(folder, 0o755);
    const admins = keys.map(({ name, text }, index) => {
      const file = join(folder, `${index}.pub`);
      writeFileSync(file, text);
      chmodSync(file, 0o644);
      return `--admin=${name}=${file}`;
    });
    const { exitCode, stderr } = await owner.run([...getOwnCommand(), 'trust', 'init', '--ref', ref, ...admins]);
    if (exitCode !== 0) throw createSetupFault('cannot commit the policy', stderr);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/**
 * Pushes the branch as the owner of the checkout. Git cannot prompt here, so the service's credentials are tried if
 * those that the owner has stored fail. The owner could read them from git's environment, so they are used only if the
 * owner is the person who runs setup and has entered them.
 */
async function push(owner: Owner, ...[draft, remote, ref]: Parameters<SetupHost['push']>): Promise<void> {
  const command = ['git', 'push', '--no-follow-tags', '--recurse-submodules=no', '--', remote, `${ref}:${ref}`];
  const attempt = (variables: Variables) => owner.run(command, { GIT_TERMINAL_PROMPT: '0', ...variables });
  const { exitCode, stderr } = await attempt({});
  if (exitCode === 0) return;
  const login = owner.isCaller ? await buildLoginVariables(draft) : {};
  if (Object.keys(login).length === 0 || (await attempt(login)).exitCode !== 0)
    throw createSetupFault(
      'cannot push: push the commits yourself, or merge and pull them; your answers are saved',
      stderr,
    );
}

async function buildLoginVariables({ config, path }: Draft): Promise<Variables> {
  const [source] = config.sources ?? [];
  const credentials = await createCredentialReader(parseAccess(source).access ?? {}, process.env)();
  const variables = buildFetchEnvironment(path, parseAddress(resolveAddress(source?.url ?? '')), credentials, {});
  return Object.fromEntries(
    Object.entries(variables).filter(([name]) => /^GIT_(?:SSH|CONFIG_(?:COUNT|KEY|VALUE))/.test(name)),
  );
}
