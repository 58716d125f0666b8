// Lists past deploys and other runs.
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { requireStack } from './lookup.ts';

export interface HistoryInput {
  /** By default, all stacks. */
  readonly stack?: string | undefined;
  readonly limit: number;
}

/** Returns the newest runs first. An unknown stack is an error, not an empty history. */
export async function listRuns(ctx: OperationContext, { stack, limit }: HistoryInput): Promise<readonly RunRecord[]> {
  const runs = ctx.deps.store.runs({ ...(stack === undefined ? {} : { stack }), limit });
  if (runs.length === 0 && stack !== undefined) await requireStack(ctx, stack);
  return runs;
}
