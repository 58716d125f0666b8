// Resolves the links in the host paths that stacks mount, because two stacks can reach one folder under different
// names.
import { Semaphore } from '../../../core/async/concurrency.ts';
import { ignoreFault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import type { Location } from '../../../core/storage/location.ts';
import type { StackMounts } from '../../../core/storage/ownership.ts';
import type { OperationContext } from '../../context.ts';
import { getStacksDir } from '../../stack-paths.ts';
import { resolveRealPath } from './host-roots.ts';

const CONCURRENCY = 4;

export type LinkResolver = (location: Location) => Promise<Location>;

/** Resolves only the paths on the context's node. A path that cannot be read stays as it is. */
export function createLinkResolver({ deps, node }: OperationContext): LinkResolver {
  const resolved = new Map<string, Promise<string | null>>();
  const slots = new Semaphore(CONCURRENCY);
  async function resolve(path: string): Promise<string> {
    if (path === '' || isWithin(path, getStacksDir(deps.settings.stateDir))) return path;
    if (!resolved.has(path)) resolved.set(path, slots.run(() => resolveRealPath(deps, path)).catch(ignoreFault));
    return (await resolved.get(path)) ?? path;
  }
  return async (location) => {
    if (location.node !== node.name || location.swarmNode !== undefined) return location;
    if (location.kind === 'path') return { ...location, path: await resolve(location.path) };
    return location.device === undefined ? location : { ...location, device: await resolve(location.device) };
  };
}

export const resolveMountLinks = (stacks: readonly StackMounts[], resolve: LinkResolver): Promise<StackMounts[]> =>
  Promise.all(
    stacks.map(async ({ stack, uses }) => ({
      stack,
      uses: await Promise.all(uses.map(async (use) => ({ ...use, location: await resolve(use.location) }))),
    })),
  );
