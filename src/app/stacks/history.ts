// Lists past deploys and other runs.
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';

export function listRuns(ctx: OperationContext, stack: string | undefined, limit: number): readonly RunRecord[] {
  return ctx.deps.store.runs({ ...(stack === undefined ? {} : { stack }), limit });
}
