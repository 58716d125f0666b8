// Reads the current containers of a Compose project from the engine.
import { projectContainers } from '../../core/diff/containers.ts';
import type { Workbench } from '../workbench.ts';

export async function containersOf(ctx: Workbench, project: string) {
  return projectContainers(await ctx.look.fresh('known'), project);
}
