// Finds out where an engine keeps its data, and which users of its host its containers run as.
import type { OwnerBase } from '../../core/archive/owner-shift.ts';
import type { ApiClient } from './api/client.ts';

/** `/info` is slow, and these facts change only with the engine's configuration. */
const CACHE_MS = 5 * 60_000;

export interface EngineLayout {
  readonly dataRoot: string;
  /** In a rootless engine, root in a container (helper containers included) is the user who runs the engine. */
  readonly isRootless: boolean;
  /** The host's user and group that a container's root maps to under userns-remap. Null without userns-remap. */
  readonly ownerBase: OwnerBase | null;
}

interface ApiInfo {
  readonly DockerRootDir?: string;
  readonly SecurityOptions?: readonly string[] | null;
}

export function createLayoutReader(client: ApiClient): () => Promise<EngineLayout> {
  let cached: { readonly layout: EngineLayout; readonly expiresAtMs: number } | undefined;
  return async () => {
    if (cached && performance.now() < cached.expiresAtMs) return cached.layout;
    const layout = toLayout(await client.json<ApiInfo>({ method: 'GET', path: '/info' }));
    cached = { layout, expiresAtMs: performance.now() + CACHE_MS };
    return layout;
  };
}

function toLayout({ DockerRootDir: dataRoot = '', SecurityOptions: options }: ApiInfo): EngineLayout {
  // Under userns-remap, the data root ends in `UID.GID`, the host's user and group that a container's root maps to.
  const base = options?.includes('name=userns') ? /\/(\d+)\.(\d+)$/.exec(dataRoot) : null;
  return {
    dataRoot,
    isRootless: options?.includes('name=rootless') ?? false,
    ownerBase: base && { uid: Number(base[1]), gid: Number(base[2]) },
  };
}
