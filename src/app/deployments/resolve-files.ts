// Resolves conflicts between git and the files that a service has changed.
import type { OperationContext } from '../../operations/context.ts';
import { type Resolution, resolveConflicts } from '../../operations/mounted-files/resolve-conflicts.ts';
import { notifyController } from '../system/controller-link.ts';
import { diffStack } from './diff.ts';

export async function resolveFiles(
  ctx: OperationContext,
  name: string,
  choice: Parameters<typeof resolveConflicts>[2],
): Promise<readonly Resolution[]> {
  const resolutions = await resolveConflicts(ctx.deps, await diffStack(ctx, name), choice);
  if (resolutions.length > 0) await notifyController(ctx, name, true);
  return resolutions;
}
