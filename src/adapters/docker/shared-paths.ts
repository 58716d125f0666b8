// Checks that Windlass in a container and the engine see the same directories. The engine resolves bind sources on its
// own host, so a state directory that exists only in the container would give services empty mounts.

import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DOCKER_WORDINGS } from '../../core/docker-wordings.ts';
import { Fault } from '../../core/fault.ts';
import { hasWording } from '../../core/wording.ts';
import { type ApiClient, openApiClient } from './api/client.ts';
import type { EngineHost } from './api/endpoint.ts';

export interface SharedDirectories {
  readonly state: string;
  readonly overlay: string | null;
}

const LIMITS = { deadlineMs: 10_000, maxBytes: 4 * 1024 * 1024, maxSockets: 1 };
const MAX_PROBED_ENTRIES = 100;
const NONEXISTENT_IMAGE = `sha256:${'0'.repeat(64)}`;

/** Returns a check that throws PATH_NOT_SHARED. It does nothing outside a container, or after it has passed once. */
export function createSharedPathCheck(host: EngineHost, directories: SharedDirectories): () => Promise<void> {
  let isNeeded = isInContainer();
  return async () => {
    if (!isNeeded) return;
    const client = openApiClient(host, LIMITS);
    try {
      // The check is skipped for an engine on another host, because Windlass copies the files there instead of sharing
      // a directory.
      if ((await isOwnContainerEngine(client)) || !(await differsOnEngine(client, directories.state)))
        await assertSharedDirectories(client, directories);
      isNeeded = false;
    } finally {
      client.close();
    }
  };
}

export function isInContainer(): boolean {
  return existsSync('/.dockerenv') || existsSync('/run/.containerenv') || 'KUBERNETES_SERVICE_HOST' in process.env;
}

/** Whether this process runs in a container of this engine. The address may be that of a proxy or of a forwarder. */
export async function isOwnContainerEngine(client: ApiClient): Promise<boolean> {
  if (!isInContainer()) return false;
  const mounts = await readFile('/proc/self/mountinfo', 'utf8');
  const id = /\/([0-9a-f]{64})\/hostname \/etc\/hostname /.exec(mounts)?.[1];
  if (id === undefined) return /^unix:\/\/(\/var)?\/run\/docker\.sock$/.test(client.host.url);
  return (await client.send({ method: 'GET', path: `/containers/${id}/json`, accept: [404] })).status === 200;
}

async function assertSharedDirectories(client: ApiClient, directories: SharedDirectories): Promise<void> {
  for (const setting of ['state', 'overlay'] as const) {
    const path = directories[setting];
    if (path === null || !(await differsOnEngine(client, path))) continue;
    throw new Fault(
      'PATH_NOT_SHARED',
      `the ${setting} directory ${path} in this container is not ${path} on the Docker host; it needs the mount ${path}:${path}`,
      { data: { setting, path } },
    );
  }
}

async function differsOnEngine(client: ApiClient, directory: string): Promise<boolean> {
  // The engine is asked for a newly created file, which also tells apart two directories with equal contents.
  const marker = join(directory, `.windlass-probe-${randomUUID()}`);
  try {
    await writeFile(marker, '', { flag: 'wx' });
  } catch {
    // A read-only directory is compared by its entries. An unreadable one is reported where it is used.
    const entries = await readdir(directory, { withFileTypes: true }).catch(() => []);
    const paths = entries.filter((entry) => !entry.isSymbolicLink()).map((entry) => join(directory, entry.name));
    return await isAnyMissingOnEngine(client, paths.slice(0, MAX_PROBED_ENTRIES));
  }
  try {
    return await isAnyMissingOnEngine(client, [marker]);
  } finally {
    await rm(marker, { force: true });
  }
}

const isAnyMissingOnEngine = async (client: ApiClient, paths: readonly string[]): Promise<boolean> =>
  (await probeBindSources(client, paths)) === 'missing';

/**
 * Asks the engine whether the paths exist on its host, by trying to create a container that mounts them. The engine
 * validates bind sources before it looks up the image, so this needs no image and creates nothing.
 */
export async function probeBindSources(
  client: ApiClient,
  paths: readonly string[],
): Promise<'missing' | 'forbidden' | 'other'> {
  const mounts = paths.map((path, index) => ({ Type: 'bind', Source: path, Target: `/${index}`, ReadOnly: true }));
  const { status, body } = await client.send({
    method: 'POST',
    path: '/containers/create',
    body: { Image: NONEXISTENT_IMAGE, HostConfig: { Mounts: mounts } },
    accept: [400, 403, 404],
  });
  if (status === 403) return 'forbidden';
  return status === 400 && hasWording(DOCKER_WORDINGS.noBindSource, body.toString('utf8')) ? 'missing' : 'other';
}
