// Locates the Docker Compose plugin, or the Docker CLI as a fallback.
import { accessSync, constants, existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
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
  const docker = findExecutable('docker', searchPath);
  if (docker !== null) return { program: docker, prefixArgs: ['compose'] };
  throw new Fault('COMPOSE_MISSING', 'neither the Docker Compose plugin nor the docker client is installed', {
    data: { folders: listPluginFolders(environment) },
  });
}

export const findPlugin = async (name: string, environment: Environment): Promise<string | null> =>
  findExecutable(name, listPluginFolders(environment));

/** Lists the folders in the order in which the Docker CLI searches them. */
function listPluginFolders(environment: Environment): readonly string[] {
  const configDir = getDockerConfigDir(environment);
  const extra = readDockerConfig(configDir)['cliPluginsExtraDirs'];
  return [...(Array.isArray(extra) ? extra.map(String) : []), join(configDir, 'cli-plugins'), ...PLUGIN_DIRECTORIES];
}

/** Synchronous, because each run of Compose searches again and a call takes microseconds. */
function findExecutable(name: string, folders: readonly string[]): string | null {
  for (const folder of folders) {
    const path = join(folder, name);
    if (existsSync(path) && isExecutable(path)) return path;
  }
  return null;
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
