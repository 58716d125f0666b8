// Resolves conflicts between git and the files that a service has changed.

import type { Side } from '../../core/state/file-record.ts';
import type { OperationContext } from '../../operations/context.ts';
import { type Resolution, resolveConflicts } from '../../operations/mounted-files/resolve-conflicts.ts';
import type { Call, StackInput } from '../call.ts';
import { notifyController } from '../system/controller-link.ts';
import { evaluateStack } from './diff.ts';

export interface ResolveFilesInput extends StackInput {
  /** The version to keep. */
  readonly side: Side;
  /** If empty, all files that are in conflict. */
  readonly paths: readonly string[];
}

export interface ResolveFilesResult extends StackInput {
  readonly files: readonly Resolution[];
}

export async function resolveFiles(
  ctx: OperationContext,
  { stack, side, paths }: ResolveFilesInput,
  { stop }: Call,
): Promise<ResolveFilesResult> {
  const files = await resolveConflicts(ctx.forStack(stack).deps, (await evaluateStack(ctx, stack)).evaluation, {
    side,
    paths,
    signal: stop,
  });
  if (files.length > 0) await notifyController(ctx, stack, true);
  return { stack, files };
}
