// Locates the Docker Compose plugin, or the Docker CLI as a fallback.
import { access, constants } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { type Environment, getDockerConfigDir } from '../api/endpoint.ts';

export interface ComposeProgram {
  readonly program: string;
  readonly prefixArgs: readonly string[];
  readonly hasBuildx: boolean;
}

const PLUGIN_DIRECTORIES = [
  '/usr/local/lib/docker/cli-plugins',
  '/usr/local/libexec/docker/cli-plugins',
  '/usr/lib/docker/cli-plugins',
  '/usr/libexec/docker/cli-plugins',
];

/** Prefers the plugin binary, because the Docker CLI would start it twice for each command. */
export async function findComposeProgram(environment: Environment): Promise<ComposeProgram> {
  const folders = [join(getDockerConfigDir(environment), 'cli-plugins'), ...PLUGIN_DIRECTORIES];
  const find = async (name: string, directories: readonly string[]): Promise<string | null> => {
    for (const folder of directories) {
      const path = join(folder, name);
      if (await isExecutable(path)) return path;
    }
    return null;
  };
  const hasBuildx = (await find('docker-buildx', folders)) !== null;
  const plugin = await find('docker-compose', folders);
  if (plugin !== null) return { program: plugin, prefixArgs: [], hasBuildx };
  const searchPath = (environment['PATH'] ?? '/usr/local/bin:/usr/bin:/bin')
    .split(delimiter)
    .filter((folder) => folder !== '');
  const docker = await find('docker', searchPath);
  if (docker !== null) return { program: docker, prefixArgs: ['compose'], hasBuildx };
  throw new Fault('COMPOSE_MISSING', 'neither the Docker Compose plugin nor the docker client is installed', {
    data: { folders },
  });
}

async function isExecutable(path: string): Promise<boolean> {
  try {
    await access(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
