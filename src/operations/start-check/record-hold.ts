// Keeps the record of a stack's hold, from which its alert, `windlass get` and the dashboard are made. A condition cannot
// serve for that, because its message is cut and has no cure.

import { formatAccept, type HoldFacts, readHoldFacts } from '../../core/start-check/stake.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import type { FaultFacts, Outcome } from '../../core/status/outcome.ts';
import { CONVERGED } from '../../core/status/status-rules.ts';
import { formatAcknowledge, type LeftBehind } from '../../core/storage/record.ts';
import type { VanishedData } from '../../core/storage/watched-data.ts';
import type { ServiceHold, StartHoldRecord } from '../../state/records/start-hold.ts';
import { identifyChange, isAccepted, isSameChange } from '../accepted-stakes.ts';
import type { Dependencies } from '../dependencies.ts';
import { type EvaluatedStack, getEvaluatedStack, type StackEvaluation } from '../resolve/evaluated-stack.ts';

/** Lists the vanished data that the stack waits for. An evaluation may know of more than is stored. */
export const listAwaitedData = (
  deps: Dependencies,
  stack: string,
  evaluated?: EvaluatedStack,
): readonly VanishedData[] =>
  ((evaluated?.watchUpdate?.after ?? deps.state.stack.watchedData.get(stack))?.vanished ?? []).filter(
    ({ notice }) => notice.isUnplanned,
  );

export const namesLoss = ({ flags, services }: ServiceHold, { service }: LeftBehind): boolean =>
  flags.includes('without-data') && services.includes(service);

/** Docker can start a service without its data, as after a reboot. Nothing is held then, but the way out is the same. */
export function addAwaitedData(
  stack: string,
  hold: ServiceHold | null,
  awaited: readonly VanishedData[],
): ServiceHold | null {
  const messages = awaited.flatMap(({ notice }) => (hold && namesLoss(hold, notice) ? [] : notice.message));
  if (messages.length === 0) return hold;
  const cure = `bring the data back, or run \`${formatAcknowledge(stack)}\``;
  if (hold) return { ...hold, stakes: [...hold.stakes, ...messages], cure: `${cure}; ${hold.cure}` };
  const flags = ['without-data'] as const;
  return {
    code: 'DATA_LEFT_BEHIND',
    stakes: messages,
    services: awaited.map(({ notice }) => notice.service),
    cure: `${cure} or \`${formatAccept(stack, flags)}\` to go on without it`,
    flags,
  };
}

export function toHoldRecord({ redact }: Dependencies, evaluated: EvaluatedStack, hold: HoldFacts): StartHoldRecord {
  const services = [...new Set(evaluated.diff.changes.map(({ service }) => service))];
  return {
    ...identifyChange(evaluated),
    services,
    ...hold,
    stakes: hold.stakes.map((one) => redact(one)),
    cure: redact(hold.cure),
  };
}

/** Whether the outcome leaves open if the stack is still held. */
function isInconclusive(outcome: Outcome): boolean {
  const isTransient = ({ code }: FaultFacts): boolean =>
    isOutageCode(code) || ['CANCELLED', 'PLAN_STALE', 'LOCK_HELD'].includes(code);
  if (outcome.kind === 'failed') return isTransient(outcome.fault);
  return ['progressing', 'unknown', 'superseded', 'backing-up', 'waiting-for-activity'].includes(outcome.kind);
}

function storeHold(deps: Dependencies, evaluated: EvaluatedStack, hold: HoldFacts, isDown: boolean, isBehind = false) {
  const { startHolds, acceptances } = deps.state.stack;
  const before = startHolds.get(evaluated.name);
  const record: StartHoldRecord = {
    ...toHoldRecord(deps, evaluated, hold),
    isDown: isDown && before?.isDown !== false,
    isBehind,
    isFromDeploy: !evaluated.stakes?.length && evaluated.diff.changes.length > 0,
    // A reconcile that began before the acceptance still finds the hold.
    isAccepted: hold.stakes.every((message) => isAccepted(deps, evaluated, message)),
    afterAcceptanceAtMs: acceptances.get(evaluated.name)?.atMs ?? before?.afterAcceptanceAtMs ?? 0,
  };
  if (JSON.stringify(record) !== JSON.stringify(before)) startHolds.put(evaluated.name, record);
}

/** Call this with each outcome that is stored as the stack's status. `isDown` tells that its services are not healthy. */
export function trackHold(
  deps: Dependencies,
  stack: string,
  { evaluated, outcome, isDown }: { evaluated: EvaluatedStack | null; outcome: Outcome; isDown: boolean },
): void {
  const { startHolds } = deps.state.stack;
  if (isInconclusive(outcome)) return;
  const isConverged = CONVERGED.some((kind) => kind === outcome.kind);
  const held = outcome.kind === 'failed' ? readHoldFacts(outcome.fault) : null;
  const hold = isConverged ? addAwaitedData(stack, null, listAwaitedData(deps, stack)) : held;
  const before = startHolds.get(stack);
  if (hold && evaluated) storeHold(deps, evaluated, hold, isDown);
  else if (before && !hold && (isConverged || !before.isBehind)) startHolds.delete(stack);
  if (evaluated) endReplacedAcceptance(deps, evaluated, outcome.kind === 'in-sync');
}

/** Call this with each evaluation of the deployed revision that is made while the status is about a newer one. */
export function trackHealHold(deps: Dependencies, evaluation: StackEvaluation): void {
  const { startHolds } = deps.state.stack;
  const [before, evaluated] = [startHolds.get(evaluation.name), getEvaluatedStack(evaluation)];
  if (!evaluated || before?.isBehind === false) return;
  const hold = evaluation.kind === 'refused' ? readHoldFacts(evaluation.fault) : null;
  if (hold) storeHold(deps, evaluated, hold, evaluated.health.state !== 'healthy', true);
  else if (before) startHolds.delete(evaluation.name);
}

function endReplacedAcceptance({ state, source }: Dependencies, evaluated: EvaluatedStack, isInSync: boolean): void {
  const { name, index, snapshot, applied, rolledBackFrom } = evaluated;
  const acceptance = state.stack.acceptances.get(name);
  if (!acceptance) return;
  // An evaluation of an older commit, or from before the acceptance, does not show what has become of the change.
  const isNewest =
    state.source.acceptedCommits.get(source.spec.name) === (rolledBackFrom?.revision ?? snapshot.revision.commit);
  if (!isNewest || index.observed.atMs < acceptance.atMs) return;
  // The deployed version is still healed while a newer one waits.
  const isHeal = acceptance.digest === applied?.desired.digest;
  if (isInSync || !(isHeal || isSameChange(acceptance, evaluated))) state.stack.acceptances.delete(name);
}
