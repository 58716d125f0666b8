// Locates the Docker Compose plugin, or the Docker CLI as a fallback.

import { constants } from 'node:fs';
import { delimiter, join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { pathExists } from '../../files/disk-calls.ts';
import { type Environment, getDockerConfigDir, readDockerConfig } from '../api/endpoint.ts';

export interface ComposeProgram {
  readonly program: string;
  readonly prefixArgs: readonly string[];
}

const PLUGIN_DIRECTORIES = [
  '/usr/local/lib/docker/cli-plugins',
  '/usr/local/libexec/docker/cli-plugins',
  '/usr/lib/docker/cli-plugins',
  '/usr/libexec/docker/cli-plugins',
];

/** Prefers the plugin binary, because the Docker CLI would start it twice for each command. */
export async function findComposeProgram(environment: Environment): Promise<ComposeProgram> {
  const plugin = await findPlugin('docker-compose', environment);
  if (plugin !== null) return { program: plugin, prefixArgs: [] };
  const searchPath = (environment['PATH'] ?? '/usr/local/bin:/usr/bin:/bin')
    .split(delimiter)
    .filter((folder) => folder !== '');
  const docker = await findExecutable('docker', searchPath);
  if (docker !== null) return { program: docker, prefixArgs: ['compose'] };
  throw new Fault('COMPOSE_MISSING', 'neither the Docker Compose plugin nor the docker client is installed', {
    data: { folders: await listPluginFolders(environment) },
  });
}

export const findPlugin = async (name: string, environment: Environment): Promise<string | null> =>
  findExecutable(name, await listPluginFolders(environment));

/** Lists the folders in the order in which the Docker CLI searches them. */
async function listPluginFolders(environment: Environment): Promise<readonly string[]> {
  const configDir = getDockerConfigDir(environment);
  const extra = (await readDockerConfig(configDir))['cliPluginsExtraDirs'];
  return [...(Array.isArray(extra) ? extra.map(String) : []), join(configDir, 'cli-plugins'), ...PLUGIN_DIRECTORIES];
}

async function findExecutable(name: string, folders: readonly string[]): Promise<string | null> {
  for (const folder of folders) if (await pathExists(join(folder, name), constants.X_OK)) return join(folder, name);
  return null;
}
