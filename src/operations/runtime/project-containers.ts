// Reads the current containers of a Compose project from the engine.
import { listProjectContainers } from '../../core/diff/containers.ts';
import type { OperationContext } from '../context.ts';

export async function observeProjectContainers(ctx: OperationContext, project: string) {
  return listProjectContainers(await ctx.observer.observe('known'), project);
}
