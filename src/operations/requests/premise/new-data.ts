// Looks for data in a request's target that was not deployed when the request was made.
import { dirname } from 'node:path';
import { ignoreCodes } from '../../../core/fault.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { getHostPath, isHostResource, type Location } from '../../../core/storage/location.ts';
import { isUndoneData } from '../../../state/data-generations.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';

/** A first deploy that has failed may have started services too. */
export const hasStarted = ({ store }: Dependencies, stack: string): boolean =>
  store.applied(stack) !== null || Boolean(store.attempt(stack)?.touched);

/** The store keeps this many runs of a stack, so a history of this length may have lost its beginning. */
const FULL_HISTORY = 200;

/**
 * Whether the stack was not deployed at a signature's date, which has whole seconds. The controller may see a request
 * long after that date. Set `hasArchive` if the request names an archive of this stack, which must then be older than
 * the signature, whatever the signer's clock said.
 */
export function wasAbsentAt(deps: Dependencies, stack: string, signedAtMs: number, hasArchive: boolean): boolean {
  if (!hasStarted(deps, stack)) return true;
  const runs = deps.store.runs({ stack, exceptOperations: ['backup', 'drill', 'purge'] });
  const last = runs.find(({ startedAtMs }) => startedAtMs < signedAtMs + 1000);
  if (last) return last.operation === 'uninstall' && last.outcome === 'succeeded';
  return !hasArchive && runs.length > 0 && runs.length < FULL_HISTORY;
}

/** Leaves out the volumes that keep the data of a failed restore, which no restore replaces. */
export async function listProjectVolumes(ctx: OperationContext, stack: string): Promise<readonly string[]> {
  const { volumes } = (await ctx.forStack(stack).observer.observe('known')).observed;
  return volumes
    .filter(({ project, namespace }) => [project, namespace].includes(getProjectName(stack)))
    .map(({ name }) => name)
    .filter((name) => !isUndoneData(ctx.deps.state, stack, name));
}

/** `newVolumes` count also without a deploy, because the stack may have been started by hand, or removed again. */
export async function holdsData(
  ctx: OperationContext,
  stack: string,
  newVolumes: readonly string[],
  signal: AbortSignal,
): Promise<boolean> {
  const { deps, node } = ctx.forStack(stack);
  const uses = hasStarted(deps, stack) ? (deps.state.stack.storage.get(stack)?.uses ?? []) : [];
  const locations: readonly Location[] = [
    ...uses.filter(({ isWritable, isEphemeral }) => isWritable && !isEphemeral).map(({ location }) => location),
    ...newVolumes.map((name) => ({ kind: 'volume' as const, name, node: node.name })),
  ];
  for (const location of locations.filter((candidate) => !isHostResource(getHostPath(candidate) ?? ''))) {
    const name = location.kind === 'volume' ? location.name : location.path;
    // Storage without a known name, or on any node of a Swarm, cannot be shown to be empty.
    if (name === '' || location.swarmNode !== undefined || deps.store.applied(stack)?.runtime === 'swarm') return true;
    const { payloads } = requireArchiveTools(deps);
    const contents = await payloads
      .findContents(
        location.kind === 'volume' ? { kind: 'volume', name } : { kind: 'folder', path: name, within: dirname(name) },
        signal,
      )
      .catch(ignoreCodes('PAYLOAD_NO_WAY'));
    if (contents !== 'missing' && contents !== 'empty') return true;
  }
  return false;
}
