// Ends a waiting request once it would destroy data that its signers did not know of.
import { Fault } from '../../../core/fault.ts';
import { isReachable } from '../../../core/request/lifecycle.ts';
import { choosePublishFlag } from '../../../core/request/publish-flag.ts';
import { formatRecoverCommand } from '../../../core/request/recover-command.ts';
import {
  getRecoverTarget,
  listRequestSources,
  listRequestTargets,
  parseInstant,
  type Request,
} from '../../../core/spec/kinds/request.ts';
import type { Ledger } from '../../../ports/ledger.ts';
import type { RequestPremise } from '../../../state/records/request-premise.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { EvaluatedRequest, TrustSnapshot } from '../../trust/trust-snapshot.ts';
import { OPEN_STATES, recordOpenRequests } from '../record-activity.ts';
import type { RequestHost } from '../request-host.ts';
import { findRequestOutage } from '../request-nodes.ts';
import { finishRequest, getRequestStack, type RequestLog, recordTransition } from '../request-status.ts';
import { hasStarted, holdsData, listProjectVolumes, wasAbsentAt } from './new-data.ts';
import {
  type EndedRequest,
  hasOvertaken,
  listEndedSince,
  type SignedRequest,
  toSignedRequest,
} from './request-order.ts';
import { listChangedBy, listOvertakenStacks } from './same-data.ts';

/** How long an approved request has to follow the earlier request that created its target. */
const TURN_MS = 10 * 60_000;

export interface WaitingRequest extends SignedRequest {
  readonly subject: string;
  /** The date of the newest signature that counts. */
  readonly approvedAtMs: number;
  readonly premise: RequestPremise;
}

interface Loss {
  readonly reason: 'request-overtaken' | 'target-holds-data';
  readonly stacks: readonly string[];
  readonly detail: string;
}

export type PremiseCheck = { readonly kind: 'holds' | 'ended' } | { readonly kind: 'unknown'; readonly why: string };

/** Stores the premise at the first call, also before a merge. Returns null unless the request is signed and may still run. */
export function recordPremise(deps: Dependencies, ledger: Ledger, evaluated: EvaluatedRequest): WaitingRequest | null {
  const signed = toSignedRequest(evaluated);
  const { subject, state, approvals } = evaluated.evaluation;
  if (!signed || subject === null || !OPEN_STATES.includes(state)) return null;
  if (!isReachable(ledger.snapshot(signed.id)?.state ?? 'observed', 'scheduled')) return null;
  const { request, signedAtMs } = signed;
  const approvedAtMs = Math.max(signedAtMs, ...approvals.map(({ datedMs }) => datedMs));
  const stored = deps.state.request.premises.get(subject);
  if (stored && stored.signedAtMs >= signedAtMs) return { ...signed, subject, approvedAtMs, premise: stored };
  // A partial restore needs a deployed stack, so its signers expect one.
  const targets = request.kind === 'Restore' && request.only ? [] : listRequestTargets(request);
  const absent = targets
    .filter((stack) => wasAbsentAt(deps, stack, signedAtMs, listRequestSources(request).includes(stack)))
    .map((stack) => ({ stack, volumes: null }));
  const premise = { signedAtMs, expiresMs: parseInstant(request.expires) ?? 0, absent, unrelated: [] };
  deps.state.request.premises.put(subject, premise);
  return { ...signed, subject, approvedAtMs, premise };
}

/** Call this when a request's plan meets an obstacle. If its target has started, people may now begin to work there. */
export function recordMissedTurn(deps: Dependencies, subject: string): void {
  const premise = deps.state.request.premises.get(subject);
  if (premise && !premise.hasMissedTurn && premise.absent.some(({ stack }) => hasStarted(deps, stack)))
    deps.state.request.premises.put(subject, { ...premise, hasMissedTurn: true });
}

/** A premise outlasts the end of its request, because the same signed file could return under another ID. */
export function deleteExpiredPremises({ state, clock }: Dependencies): void {
  for (const [subject, { expiresMs }] of state.request.premises.entries())
    if (expiresMs <= clock.nowMs()) state.request.premises.delete(subject);
}

/** A premise that cannot be checked ends nothing, but the request must not start. */
export async function checkPremise(
  ctx: OperationContext,
  trust: TrustSnapshot,
  evaluated: EvaluatedRequest,
  { host, log, signal }: { readonly host: RequestHost; readonly log: RequestLog; readonly signal: AbortSignal },
): Promise<PremiseCheck> {
  const { deps } = ctx;
  const { ledger } = trust;
  const waiting = recordPremise(deps, ledger, evaluated);
  if (!waiting) return { kind: 'holds' };
  const ended = listEndedSince(ledger, waiting.signedAtMs);
  const later = ended.filter(
    (other) => !waiting.premise.unrelated.includes(other.id) && hasOvertaken(ledger, other, waiting),
  );
  if (later.length + waiting.premise.absent.length === 0) return { kind: 'holds' };
  const expected = ended
    .filter((other) => isNextInTurn(deps, ledger, waiting, other))
    .flatMap((other) => listChangedBy(deps, other));
  const { losses, unknown } = await host.runUnlocked(() => findLosses(ctx, waiting, later, expected, signal));
  const snapshot = ledger.snapshot(waiting.id);
  if (!snapshot || !isReachable(snapshot.state, 'scheduled')) return { kind: 'ended' };
  if (!losses[0]) return unknown ? { kind: 'unknown', why: deps.redact(unknown.message) } : { kind: 'holds' };
  const detail = [...losses.map((loss) => loss.detail), describeNextStep(ctx, waiting.request, losses)].join('; ');
  const change = { atMs: deps.clock.nowMs(), reason: losses[0].reason, detail: deps.redact(detail) };
  const refused = recordTransition(trust, snapshot, ['VERIFY', 'REFUSE'], change);
  finishRequest(ctx, trust, getRequestStack(evaluated.evaluation), refused, log);
  recordOpenRequests(deps, trust);
  return { kind: 'ended' };
}

/** Whether the request was approved and queued behind `earlier`, which has only just ended. */
function isNextInTurn(
  { clock }: Dependencies,
  ledger: Ledger,
  waiting: WaitingRequest,
  earlier: EndedRequest,
): boolean {
  if (waiting.premise.hasMissedTurn) return false;
  if (hasOvertaken(ledger, earlier, waiting) || clock.nowMs() - earlier.endedAtMs > TURN_MS) return false;
  return ledger.snapshot(waiting.id)?.state === 'scheduled' && waiting.approvedAtMs <= earlier.endedAtMs;
}

/** `expected` lists the targets whose new data is no surprise. */
async function findLosses(
  ctx: OperationContext,
  { request, subject, premise }: WaitingRequest,
  later: readonly EndedRequest[],
  expected: readonly string[],
  signal: AbortSignal,
): Promise<{ readonly losses: readonly Loss[]; readonly unknown: Fault | undefined }> {
  const losses: Loss[] = [];
  const faults: Fault[] = [];
  const noteFault = (error: unknown): null => {
    if (!(error instanceof Fault) || signal.aborted) throw error;
    faults.push(error);
    return null;
  };
  let current = premise;
  for (const other of later) {
    const stacks = await listOvertakenStacks(ctx, request, other, signal).catch(noteFault);
    if (stacks === null) continue;
    const detail = describeOvertaking(other.id, stacks);
    if (stacks.length > 0) losses.push({ reason: 'request-overtaken', stacks, detail });
    else current = { ...current, unrelated: [...current.unrelated, other.id] };
  }
  const settled = [...expected, ...losses.flatMap(({ stacks }) => stacks)];
  const targets = premise.absent.filter(({ stack }) => !settled.includes(stack));
  const outage = targets.length > 0 ? await findRequestOutage(ctx, request) : null;
  for (const { stack, volumes: before } of outage ? [] : targets) {
    const volumes = await listProjectVolumes(ctx, stack).catch(noteFault);
    if (volumes === null) continue;
    if (before === null)
      current = {
        ...current,
        absent: current.absent.map((entry) => (entry.stack === stack ? { stack, volumes } : entry)),
      };
    const added = volumes.filter((name) => hasStarted(ctx.deps, stack) || before?.includes(name) === false);
    const detail = `${stack} was not deployed when the request was made, and now holds data`;
    if (await holdsData(ctx, stack, added, signal).catch(noteFault))
      losses.push({ reason: 'target-holds-data', stacks: [stack], detail });
  }
  if (current !== premise) ctx.deps.state.request.premises.put(subject, current);
  return { losses, unknown: outage ?? faults[0] };
}

export const describeOvertaking = (id: string, stacks: readonly string[]): string =>
  `the later request ${id} has changed the data of ${stacks.join(', ')}`;

function describeNextStep({ deps, nodeNames }: OperationContext, request: Request, losses: readonly Loss[]): string {
  const ending = 'this request has changed nothing, and will not run';
  if (request.kind !== 'Recover') return ending;
  const lost = new Set(losses.flatMap(({ stacks }) => stacks));
  const others = request.stacks.filter((stack) => !lost.has(stack) && !lost.has(getRecoverTarget(request, stack)));
  if (others.length === 0) return ending;
  const command = formatRecoverCommand(request, others, {
    namesNodes: nodeNames.length > 1,
    nowMs: deps.clock.nowMs(),
    publish: choosePublishFlag(deps),
  });
  // A recovery connects a plug to a renamed provider only if it recovers that provider too.
  const cautions = Object.entries(request.rename ?? {})
    .filter(([stack]) => !others.includes(stack))
    .map(([stack, name]) => `restore a stack that plugs into ${stack} by itself, with --integrate PLUG=${name}`);
  return `${[ending, ...cautions].join('; ')}; to recover its other stacks, run \`${command}\``;
}
