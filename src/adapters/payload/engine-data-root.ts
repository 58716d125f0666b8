// Finds the engine's data root in this process's file system. Every access to a volume asks for it, and `/info` is
// slow because the engine starts programs to learn their versions, so a recent answer is used again.
import { readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { ApiClient } from '../docker/api/client.ts';
import { parseEngineAddress } from '../docker/api/endpoint.ts';

/**
 * A cached answer expires because the engine can change unnoticed: a proxy keeps its socket when another engine takes
 * over behind it.
 */
const CACHE_MS = 10_000;

interface EngineInfo {
  readonly ID?: string;
  readonly DockerRootDir?: string;
}

const recent = new WeakMap<ApiClient, { info: EngineInfo; socket: string; expiresAtMs: number }>();

/**
 * Returns the engine's data root, or null if this process does not share its file system. A Unix socket is no proof of
 * that, because it can be mounted or forwarded.
 */
export async function findEngineDataRoot(client: ApiClient, signal: AbortSignal): Promise<string | null> {
  if (!client.host.url.startsWith('unix:')) return null;
  const socket = await identifySocket(client);
  const known = recent.get(client);
  if (known && known.socket === socket && performance.now() < known.expiresAtMs && !signal.aborted) {
    const root = await confirmDataRoot(known.info);
    if (root !== null) return root;
  }
  recent.delete(client);
  const { ID = '', DockerRootDir = '' } = await client.json<EngineInfo>({ method: 'GET', path: '/info', signal });
  const info = { ID, DockerRootDir };
  if (socket !== null) recent.set(client, { info, socket, expiresAtMs: performance.now() + CACHE_MS });
  return confirmDataRoot(info);
}

async function confirmDataRoot({ ID, DockerRootDir }: EngineInfo): Promise<string | null> {
  if (!ID || !DockerRootDir) return null;
  const id = await readFile(join(DockerRootDir, 'engine-id'), 'utf8').catch(() => '');
  return id.trim() === ID ? DockerRootDir : null;
}

/**
 * Identifies the socket file by its inode, which reveals a restart: an engine or a forwarder that starts again listens
 * on a new socket.
 */
async function identifySocket({ host }: ApiClient): Promise<string | null> {
  const address = parseEngineAddress(host.url);
  const stats = address.kind === 'socket' ? await stat(address.path, { bigint: true }).catch(() => null) : null;
  return stats && [stats.dev, stats.ino, stats.ctimeNs].join(':');
}
