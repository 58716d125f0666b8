// Accepts what the start check holds the named stacks for. The acceptance is stored, so it takes effect in whichever
// process deploys the change.

import { Fault } from '../../core/fault.ts';
import { type AcceptFlag, formatAccept, readHoldFacts } from '../../core/start-check/stake.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import { FAULT_REASONS } from '../../core/status/fault-reason.ts';
import type { VanishedData } from '../../core/storage/watched-data.ts';
import { isSameChange } from '../../operations/accepted-stakes.ts';
import type { OperationContext } from '../../operations/context.ts';
import { endStall } from '../../operations/reconcile/reset-one-shot-attempts.ts';
import { getEvaluatedStack, type StackEvaluation } from '../../operations/resolve/evaluated-stack.ts';
import { InvalidStack } from '../../operations/resolve/invalid-stack.ts';
import { digestHold } from '../../operations/start-check/read-hold.ts';
import { addAwaitedData, listAwaitedData, namesLoss, toHoldRecord } from '../../operations/start-check/record-hold.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { StartHoldRecord } from '../../state/records/start-hold.ts';
import type { Call } from '../call.ts';
import { triggerReconcile } from '../system/controller-link.ts';
import { createPlan } from './plan.ts';

const FETCH_TIMEOUT_MS = 30_000;

export interface AcceptInput {
  readonly withoutData?: boolean | undefined;
  readonly acceptLoss?: boolean | undefined;
  /** The digest of the hold that the operator has seen. If the hold has changed, the request fails with PLAN_STALE. */
  readonly digest?: string | undefined;
}

export interface FoundHold {
  readonly stack: string;
  readonly hold: StartHoldRecord;
  readonly awaited: readonly VanishedData[];
}

export const isCovered = ({ hold }: FoundHold, { withoutData, acceptLoss }: AcceptInput): boolean =>
  hold.flags.every((flag: AcceptFlag) => (flag === 'without-data' ? withoutData : acceptLoss));

/** Returns the hold of the evaluated change. It only reads. */
export function findHold({ deps }: OperationContext, evaluation: StackEvaluation): FoundHold | null {
  const { name: stack } = evaluation;
  const evaluated = getEvaluatedStack(evaluation);
  if (!evaluated) return null;
  const awaited = listAwaitedData(deps, stack, evaluated);
  const stored = deps.state.stack.startHolds.get(stack);
  const ofDeploy = stored?.isFromDeploy && !stored.isAccepted && isSameChange(stored, evaluated) ? stored : null;
  const facts =
    evaluation.kind === 'refused'
      ? readHoldFacts(evaluation.fault)
      : (ofDeploy ?? addAwaitedData(stack, null, awaited));
  return facts && { stack, hold: toHoldRecord(deps, evaluated, facts), awaited };
}

/** Returns the hold of a heal of the deployed revision, which goes on while a newer one cannot be deployed. */
async function findHealHold(ctx: OperationContext, stack: string): Promise<FoundHold | null> {
  const { deps } = ctx;
  const applied = deps.store.applied(stack);
  if (!applied) return null;
  const { revisions, observer } = ctx.forStack(stack);
  await revisions.evaluateApplied(stack, await observer.observeStacks([applied.desired]));
  const hold = deps.state.stack.startHolds.get(stack);
  return hold?.isBehind && !hold.isAccepted ? { stack, hold, awaited: listAwaitedData(deps, stack) } : null;
}

export function storeAcceptance({ deps }: OperationContext, { stack, hold, awaited }: FoundHold, call: Call): void {
  const { acceptances, startHolds } = deps.state.stack;
  const { digest, commit, isProvisional = false } = hold;
  const message = `${call.user ?? call.trigger} accepted that ${hold.stakes.join('; ')}`;
  // The event comes first, so that nothing is accepted without a record of who did it.
  publishEvent(deps, { stack, level: 'warning', reason: 'LossAccepted', message, revision: commit });
  const earlier = acceptances.get(stack);
  const stakes = [
    ...(earlier?.digest === digest ? earlier.stakes : []),
    ...hold.stakes,
    // The notice of vanished data would otherwise keep the stack from becoming Ready.
    ...awaited.flatMap(({ notice }) => (namesLoss(hold, notice) ? deps.redact(notice.message) : [])),
  ];
  acceptances.put(stack, { digest, commit, isProvisional, stakes: [...new Set(stakes)], atMs: deps.clock.nowMs() });
  const shown = startHolds.get(stack);
  if (shown) startHolds.put(stack, { ...shown, isAccepted: true });
  endStall(deps, stack, [FAULT_REASONS[hold.code]]);
}

/** Accepts the holds of the newest commit, for a reconcile that follows. If it throws, it has accepted nothing. */
export async function acceptHolds(
  ctx: OperationContext,
  input: AcceptInput & { readonly stacks: readonly string[] },
  call: Call,
): Promise<void> {
  if (!input.withoutData && !input.acceptLoss) return;
  // A controller that lacks the newest commit would take the acceptance for that of a replaced change.
  await triggerReconcile(ctx, FLEET, true, FETCH_TIMEOUT_MS, call.trigger);
  const view = await createPlan(ctx, input.stacks, { prune: false, followsLocalTags: false, acceptedOnly: true });
  const holds: FoundHold[] = [];
  for (const evaluation of view.evaluations) {
    const { name } = evaluation;
    const found = findHold(ctx, evaluation) ?? (await findHealHold(ctx, name));
    if (input.digest !== undefined && input.digest !== (found && digestHold(found.hold.digest, found.hold)))
      throw new Fault('PLAN_STALE', `nothing was accepted, because the hold of stack ${name} has changed or ended`, {
        data: { stack: name, cure: `review the stack again with \`windlass get ${name}\`` },
      });
    if (found && !isCovered(found, input)) {
      const { code, stakes, flags } = found.hold;
      throw new Fault(code, `nothing was accepted, because stack ${name} is held for more: ${stakes.join('; ')}`, {
        data: { stack: name, cure: `to go ahead, run \`${formatAccept(name, flags)}\`` },
      });
    }
    if (found) holds.push(found);
    else if (evaluation.kind === 'invalid') throw new InvalidStack(evaluation.diagnostics);
    else if (evaluation.kind === 'refused') throw evaluation.fault;
    else call.note(`${name}: nothing is held, so nothing was accepted`);
  }
  for (const found of holds) {
    storeAcceptance(ctx, found, call);
    for (const stake of found.hold.stakes) call.note(`${found.stack}: accepted: ${stake}`);
  }
}
