// Adds to the summary of an unmerged request why it could not run after the merge.
import { ignoreFault } from '../../core/fault.ts';
import { isTerminal } from '../../core/request/lifecycle.ts';
import type { RequestSummary } from '../../core/request/summary.ts';
import { previewRequest, type RequestPreview } from '../preview/request/preview-request.ts';
import { describeOvertaking, recordPremise, type WaitingRequest } from '../requests/premise/check-premise.ts';
import { hasStarted } from '../requests/premise/new-data.ts';
import { hasOvertaken, listEndedSince } from '../requests/premise/request-order.ts';
import { listOvertakenStacks, listWrittenStacks } from '../requests/premise/same-data.ts';
import { previewRequests } from '../trust/preview-requests.ts';
import type { EvaluatedRequest, TrustSnapshot } from '../trust/trust-snapshot.ts';
import { remember, type SectionInput } from './section.ts';

const MAX_AGE_MS = 60_000;

export type RequestCheck = (
  input: SectionInput,
  trust: TrustSnapshot,
  evaluated: EvaluatedRequest,
  summary: RequestSummary,
) => Promise<RequestSummary>;

/** Only a request that an allowed requester has signed is checked. */
export function createRequestCheck(): RequestCheck {
  const previews = new Map<string, RequestPreview & { readonly atMs: number }>();
  return async (input, trust, evaluated, summary) => {
    const { deps } = input.ctx;
    const waiting = recordPremise(deps, trust.ledger, evaluated);
    if (!waiting || input.isClosed) return summary;
    const key = `${input.head} ${input.snapshot.revision.commit} ${waiting.subject}`;
    let preview = previews.get(key);
    if (!preview || Math.abs(deps.clock.nowMs() - preview.atMs) > MAX_AGE_MS)
      preview = remember(previews, key, { ...(await checkRequest(input, trust, waiting)), atMs: deps.clock.nowMs() });
    const { obstacles } = preview;
    const isRepeated = (warning: string): boolean =>
      [...obstacles, ...preview.warnings].some((line) => line.endsWith(warning));
    const warnings = [...summary.warnings.filter((warning) => !isRepeated(warning)), ...preview.warnings];
    return { ...summary, warnings, ...(obstacles.length > 0 && { obstacles }) };
  };
}

async function checkRequest(
  input: SectionInput,
  trust: TrustSnapshot,
  waiting: WaitingRequest,
): Promise<RequestPreview> {
  const { ctx, source, head, changedPaths, signal } = input;
  const { ledger } = trust;
  for (const ended of listEndedSince(ledger, waiting.signedAtMs).filter((other) =>
    hasOvertaken(ledger, other, waiting),
  )) {
    const stacks = await listOvertakenStacks(ctx, waiting.request, ended, signal).catch(ignoreFault);
    if (stacks?.length) return { obstacles: [describeOvertaking(ended.id, stacks)], warnings: [] };
  }
  const proposed = await previewRequests({ ...ctx.deps, source }, trust, head, changedPaths);
  const changing = [...trust.requests, ...proposed.requests].flatMap(
    ({ id, evaluation: { request, requester, isFinal } }) => {
      const isOpen = requester !== null && !isFinal && !isTerminal(ledger.snapshot(id)?.state ?? 'observed');
      return request && isOpen && id !== waiting.id ? listWrittenStacks(request) : [];
    },
  );
  const { obstacles, warnings } = await previewRequest(input, waiting.request, changing);
  const deployed = waiting.premise.absent
    .filter(({ stack }) => hasStarted(ctx.deps, stack))
    .map(({ stack }) => `${stack} was deployed after the request was made; if it holds data, the request will not run`);
  return { obstacles, warnings: [...deployed, ...warnings] };
}
