// Finds out whether a request that has run changed data which a waiting request would replace, move or delete.
import type { Discard } from '../../../core/request/discard.ts';
import { listReplacedStacks, listRequestTargets, type Request } from '../../../core/spec/kinds/request.ts';
import { getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { chooseParts } from '../../restore/partial/choose-parts.ts';
import { readDeployedParts } from '../../restore/partial/review-parts.ts';
import { getStoredDiscards, listRequestDiscards } from '../request-discards.ts';
import type { EndedRequest } from './request-order.ts';

/** A part of a stack's data, by its keys, volume names and paths. */
interface Parts {
  readonly names: readonly string[];
  readonly writers: readonly string[];
}

/** A clone, or a restore under another name, only reads its source. */
export function listWrittenStacks(request: Request): readonly string[] {
  if (request.kind === 'Recover') return [...listRequestTargets(request), ...listReplacedStacks(request)];
  if (request.kind === 'Clone' || request.kind === 'Restore') return listRequestTargets(request);
  return [request.stack, ...listRequestTargets(request)];
}

export function listChangedBy({ state }: Dependencies, { id, request, hasSucceeded }: EndedRequest): readonly string[] {
  if (hasSucceeded) return listWrittenStacks(request);
  const outcomes = Object.entries(state.request.recoveries.get(id)?.outcomes ?? {});
  return outcomes.flatMap(([target, outcome]) => (outcome.state === 'done' ? target : []));
}

/** Lists the waiting request's stacks whose data `ended` has changed. Throws a Fault if that cannot be told now. */
export async function listOvertakenStacks(
  ctx: OperationContext,
  waiting: Request,
  ended: EndedRequest,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const changed = listChangedBy(ctx.deps, ended);
  const written = listWrittenStacks(waiting);
  const stacks = new Set<string>();
  for (const stack of written.filter((name) => changed.includes(name)))
    if (await isSameData(ctx, stack, waiting, ended, signal)) stacks.add(stack);
  // Two stacks can mount the same external volume or host folder.
  const lost = (getStoredDiscards(ctx.deps, ended.id) ?? []).filter(({ stack }) => changed.includes(stack));
  const mayShare = waiting.kind === 'Restore' || waiting.kind === 'Recover';
  if (mayShare && lost.length > 0 && stacks.size < written.length)
    for (const data of await listRequestDiscards(ctx, waiting, signal))
      if (lost.some((other) => other.stack !== data.stack && locate(other) === locate(data))) stacks.add(data.stack);
  return [...stacks];
}

const locate = ({ stack, node = getNodeName(stack), name }: Discard): string => `${node} ${name}`;

async function isSameData(
  ctx: OperationContext,
  stack: string,
  waiting: Request,
  ended: EndedRequest,
  signal: AbortSignal,
): Promise<boolean> {
  const isPurge = ended.request.kind === 'Purge';
  const applied = ctx.deps.store.applied(stack);
  const sources = waiting.kind === 'Recover' ? waiting.stacks : [waiting.stack];
  // A purge is how one makes way for a stack that arrives under a new name or on a new node.
  if (isPurge && !applied) {
    if (!sources.includes(stack)) return false;
    if (waiting.kind !== 'Purge') return true;
  }
  const changed = readChangedParts(ctx.deps, ended);
  if (changed === null) return true;
  const wanted = await readWantedParts(ctx, waiting, signal);
  // A purge of volumes that the deployed stack no longer declares only frees space.
  if (wanted === null)
    return !isPurge || (applied?.desired.volumes.some(({ name }) => changed.names.includes(name)) ?? true);
  const hasUpgrade = waiting.kind === 'Upgrade' || ended.request.kind === 'Upgrade';
  if (hasUpgrade && wanted.writers.some((service) => changed.writers.includes(service))) return true;
  return wanted.names.some((name) => changed.names.includes(name));
}

/** Returns the parts that a purge or upgrade names, and null for all of the stack's data. */
function readNamedParts(request: Request): Parts | null {
  if (request.kind === 'Upgrade')
    return { names: request.mounts.map((mount) => mount.slice(0, mount.indexOf(':/'))), writers: [request.service] };
  if (request.kind !== 'Purge' || request.volumes === 'all') return null;
  return { names: request.volumes.flatMap((name) => [name, `${getProjectName(request.stack)}_${name}`]), writers: [] };
}

function readChangedParts(deps: Dependencies, { id, request }: EndedRequest): Parts | null {
  const only = deps.state.request.restores.get(id)?.plan.only;
  if (only) return { names: only.chosen.flatMap(({ name, source }) => [name, source]), writers: only.writers };
  const named = readNamedParts(request);
  const lost = (getStoredDiscards(deps, id) ?? []).map(({ name }) => name);
  return named && { ...named, names: [...named.names, ...lost] };
}

async function readWantedParts(ctx: OperationContext, request: Request, signal: AbortSignal): Promise<Parts | null> {
  if (request.kind !== 'Restore' || !request.only) return readNamedParts(request);
  const { parts } = await readDeployedParts(ctx.forStack(request.stack), request, signal);
  const chosen = chooseParts(parts, request.only);
  return {
    names: chosen.flatMap(({ name, data }) => [name, data.source]),
    writers: chosen.flatMap(({ writers }) => writers),
  };
}
