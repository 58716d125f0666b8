// Estimates whether a node has the memory and disk space to copy a stack while the copies of other stacks still run.

import { getRestoredBytes } from '../../../core/archive/payload.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { DEFAULT_REHEARSAL_LIMITS } from '../../../core/status/rehearsal.ts';
import type { OperationContext } from '../../context.ts';
import { findNeighbours } from '../../links/neighbours.ts';
import { ignoreUnresolved } from '../../resolve/invalid-stack.ts';
import { observeProjectContainers } from '../../runtime/project-containers.ts';
import { isPathPayload } from '../plan/archived-paths.ts';
import { listMembers } from './copies.ts';

/** A migration may need more memory than the running application, and may write its data a second time. */
const GROWTH_FACTOR = 2;
/** What must remain of the memory and of each disk, for the live stacks and the other copies. */
const RESERVE_BYTES = 1024 ** 3;

const fits = (sizes: readonly number[], freeBytes: number): boolean =>
  GROWTH_FACTOR * sizes.reduce((sum, bytes) => sum + bytes, 0) + RESERVE_BYTES <= freeBytes;

/** A node that cannot be measured has no room, so that the stack waits for its turn. */
export const hasRoomForCopy = async (ctx: OperationContext, stack: string, signal: AbortSignal): Promise<boolean> =>
  (await measureRoom(ctx, stack, signal).catch(ignoreUnresolved)) ?? false;

async function measureRoom(ctx: OperationContext, stack: string, signal: AbortSignal): Promise<boolean> {
  const { disks, payloads, settings } = ctx.deps;
  const host = disks?.engines.get(ctx.node.name);
  const volumeDisk = await host?.measure();
  if (!host || !volumeDisk) return false;
  const members = await listMembers(ctx.deps, stack, () => {}, {}, await findNeighbours(ctx, stack, signal));
  const data = members.flatMap(({ manifest }) => manifest.payloads);
  if (!fits(data.map(getRestoredBytes), volumeDisk.freeBytes)) return false;
  const folders = data.filter(isPathPayload).map(getRestoredBytes);
  const folderDisk = folders.length > 0 && (await payloads?.findDisk({ folder: settings.stateDir }, signal));
  if (folderDisk && !fits(folders, folderDisk.freeBytes)) return false;
  const memory = await Promise.all(members.map((member) => estimateMemory(ctx, member.stack, signal)));
  return fits(memory, await host.readAvailableMemory());
}

/** Returns what the live stack uses, or the limit of a rehearsal's container if the engine does not tell. */
async function estimateMemory(parent: OperationContext, stack: string, signal: AbortSignal): Promise<number> {
  const ctx = parent.forStack(stack);
  const { engine, settings } = ctx.deps;
  const containers = await observeProjectContainers(ctx, getProjectName(stack));
  const running = containers.filter(({ state }) => state === 'running');
  const usages = await Promise.all(running.map(({ id }) => engine.readUsage(id, signal)));
  const usedBytes = usages.reduce((sum, usage) => sum + (usage?.memoryBytes ?? 0), 0);
  return usedBytes || (settings.rehearsals ?? DEFAULT_REHEARSAL_LIMITS).memoryBytes;
}
