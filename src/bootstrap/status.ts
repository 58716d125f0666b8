// Creates the writer of the status document, with its own credential or else that of the source.
import { join } from 'node:path';
import { openSigningKey } from '../adapters/archive/signing.ts';
import { createCredentialReader } from '../adapters/git/fetch/credentials.ts';
import { readNetworkEnvironment } from '../adapters/git/git-command.ts';
import { createStatusWriter } from '../adapters/git/status/status-writer.ts';
import { run } from '../adapters/process/run.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import type { DependencyOptions } from './options.ts';

export function openStatusWriter(options: DependencyOptions, stateDir: string): Pick<Dependencies, 'statusWriter'> {
  const { status, access = {} } = options;
  if (status === undefined) return {};
  const { knownHostsFile = join(stateDir, 'git', 'known_hosts'), caFile } = access;
  const login = (status.passwordFile ?? status.sshKeyFile) === undefined ? access : status;
  return {
    statusWriter: createStatusWriter({
      url: options.source.url,
      scratchDir: join(stateDir, 'scratch'),
      run,
      key: () => openSigningKey(stateDir),
      credentials: createCredentialReader({ ...login, knownHostsFile }, process.env),
      network: { ...readNetworkEnvironment(), ...(caFile ? { GIT_SSL_CAINFO: caFile } : {}) },
    }),
  };
}
