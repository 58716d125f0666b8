// Caches summaries of requests. Each reads the archive store and measures volumes, which is too slow for every poll.
import type { RequestSummary } from '../../core/request/summary.ts';
import { sha256 } from '../../engine/digest.ts';
import type { OperationContext } from '../context.ts';
import { type SummaryInput, summariseRequest } from './summarise-request.ts';

export interface CachedSummaryInput extends SummaryInput {
  readonly isMerged: boolean;
}

export type Summarise = (
  ctx: OperationContext,
  input: CachedSummaryInput,
  signal: AbortSignal,
) => Promise<RequestSummary>;

/** A new signature, state or finding about an archive replaces the summary at once. Sizes and progress are up to `ttlMs` old. */
export function createSummaryCache(ttlMs: number): Summarise {
  const summaries = new Map<string, { readonly summary: RequestSummary; readonly atMs: number }>();
  return async (ctx, { isMerged, ...input }, signal) => {
    const { clock, trust } = ctx.deps;
    const { failedDrills, drilledAtMs, damagedAtMs } = ctx.deps.state.archive;
    const findings = sha256(
      JSON.stringify([failedDrills, drilledAtMs, damagedAtMs].map((each) => [...each.entries()])),
    );
    for (const [key, { atMs }] of summaries) if (clock.nowMs() - atMs > ttlMs) summaries.delete(key);
    const { subject, state, reason, detail, requester, approvals, mayStillSign } = input.evaluation ?? {};
    const signed = [requester, ...(approvals ?? [])].map((signature) => signature?.principal);
    // Before the merge, the end of a `minDelay` moves with the clock, so the detail that names it stays out of the key.
    const cause = reason === 'delay-running' && !isMerged ? '' : detail;
    const stored = trust?.ledger?.snapshot(input.id);
    const key = JSON.stringify([input.id, subject, state, reason, cause, signed, mayStillSign, stored, findings]);
    const cached = summaries.get(key);
    if (cached) return cached.summary;
    const summary = await summariseRequest(ctx, input, signal);
    summaries.set(key, { summary, atMs: clock.nowMs() });
    return summary;
  };
}
