// Opens the git source with its mirror and credentials.

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { createCredentialReader } from '../adapters/git/fetch/credentials.ts';
import { fetchRevision } from '../adapters/git/fetch-revision.ts';
import { readNetworkEnvironment } from '../adapters/git/git-command.ts';
import { DEFAULT_SOURCE_LIMITS, openSource } from '../adapters/git/git-source.ts';
import { GitPullRequestMirror } from '../adapters/git/pull-request-mirror.ts';
import { findOrigin } from '../adapters/git/submodules/origins.ts';
import { SubmoduleStore } from '../adapters/git/submodules/submodule-store.ts';
import { run, spawnStream } from '../adapters/process/run.ts';
import type { Clock } from '../ports/clock.ts';
import type { FetchRevision, PullRequestMirror } from '../ports/pull-request-mirror.ts';
import type { Source, SourceSpec } from '../ports/source.ts';
import type { DependencyOptions } from './options.ts';

function describeLoginCure({ access: { passwordFile, sshKeyFile } = {}, source }: DependencyOptions): string {
  const [secret, path, command] = /^https?:/i.test(source.url)
    ? ['token', passwordFile, '`sudo windlass setup --git-token-file FILE`']
    : ['key', sshKeyFile, '`sudo windlass setup --git-key-file FILE`'];
  return path === undefined ? '' : `put a new ${secret} into ${path}, or run ${command} in the checkout`;
}

export function openConfiguredSource(
  options: DependencyOptions,
  stateDir: string,
  clock: Clock,
  lastAccepted: SourceSpec | null,
  loginAdvice = describeLoginCure(options),
): {
  readonly source: Source;
  readonly pullRequestMirror: PullRequestMirror;
  readonly fetchRevision: FetchRevision;
  close(): Promise<void>;
} {
  const mirrorDir = join(stateDir, 'git', `${options.snapshot ? `snapshot-${clock.id()}` : options.source.name}.git`);
  const credentials = createCredentialReader(options.access ?? {}, process.env);
  const network = {
    ...readNetworkEnvironment(),
    ...(options.access?.caFile ? { GIT_SSL_CAINFO: options.access.caFile } : {}),
  };
  // Submodules use the source's known hosts and CA file by default, but not its credential.
  const { knownHostsFile = join(stateDir, 'git', 'known_hosts'), caFile } = options.access ?? {};
  const prefixes = (options.submodules ?? []).map((entry) => ({ knownHostsFile, ...(caFile && { caFile }), ...entry }));
  const submodules = new SubmoduleStore({
    dir: join(mirrorDir, 'submodules'),
    findOrigin: (pin) => findOrigin(options.source.url, prefixes, pin),
    clock,
    programs: { run, spawnStream },
    limits: DEFAULT_SOURCE_LIMITS,
  });
  const source = openSource({
    spec: options.source,
    mirrorDir,
    ...(options.snapshot ? { snapshot: options.snapshot } : { anchorRef: options.trust?.anchor?.ref }),
    lastAccepted: lastAccepted ?? undefined,
    clock,
    programs: { run, spawnStream },
    tags: Boolean(options.trust?.anchor),
    verifiesTagName: (options.trust?.deploy ?? 'none') !== 'none',
    credentials,
    loginAdvice,
    network,
    submodules,
  });
  const borrowing = {
    upstream: source,
    url: options.source.url,
    upstreamDir: mirrorDir,
    clock,
    programs: { run, spawnStream },
    credentials,
    network,
    submodules,
  };
  const pullRequestMirror = new GitPullRequestMirror({
    ...borrowing,
    mirrorDir: join(stateDir, 'git', `${options.source.name}.pull-requests`),
  });
  return {
    source,
    pullRequestMirror,
    fetchRevision: (name, signal) => fetchRevision(borrowing, join(stateDir, 'scratch'), name, signal),
    async close() {
      await pullRequestMirror.close();
      await submodules.close();
      await source.close();
      if (options.snapshot) rmSync(mirrorDir, { recursive: true, force: true });
    },
  };
}
