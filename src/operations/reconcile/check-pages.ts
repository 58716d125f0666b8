// Asks a live stack for its known working pages after a restore, a recovery or a rollback. A bad answer is only
// reported, and the question takes no lock, so nothing waits for it.

import { isStarting, isWorking, type ServiceAnswer } from '../../core/ask/compare.ts';
import { describeAnswer, isGoodAnswer } from '../../core/ask/evidence.ts';
import { findPublicHosts, listAskedServices } from '../../core/ask/settings.ts';
import { getErrorMessage } from '../../core/fault.ts';
import type { Applied, Attempt } from '../../core/state/applied.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { PageCheck } from '../../state/scopes/stack.ts';
import { compareLaterAnswers, type LaterAnswers, selectAnswers } from '../ask/later-answers.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { loadDeployedSubject } from '../hooks/load-revision.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import { findStoppingHold, findStoppingOperation } from './intended-stops.ts';
import { updateHealth } from './update-health.ts';

/** How long a service without an `ask.wait` may be starting. A later good answer still ends the warning. */
const START_WAIT_MS = 2 * 60_000;
const BRIEF_MS = 10_000;

export interface CheckOptions {
  readonly signal: AbortSignal;
  /** Set for a command that must not wait. It asks once, and leaves a service that may be starting to a later check. */
  readonly isBrief?: boolean;
}

const listWorkingPages = ({ state }: Dependencies, stack: string): readonly ServiceAnswer[] =>
  (state.stack.answers.get(stack) ?? []).filter(({ answer }) => isWorking(answer));

/** Call this before a deploy is recorded. An update renews an open check, because it may be the fix. */
export function openPageCheck(deps: Dependencies, stack: string, operation: Attempt['operation'] | undefined): void {
  const { pageChecks } = deps.state.stack;
  const isDue =
    operation === 'restore' || operation === 'rollback' || (operation === 'update' && pageChecks.get(stack));
  if (isDue && listWorkingPages(deps, stack).length > 0)
    pageChecks.put(stack, { id: deps.clock.id(), after: operation });
}

/** False while Windlass itself has stopped or is replacing services, whose silence would prove nothing. */
export function canCheckPages(deps: Dependencies, stack: string): boolean {
  const attempt = deps.store.attempt(stack);
  const isChanging = attempt?.touched === true && attempt.lastFault === null;
  return !isChanging && !findStoppingHold(deps, stack, true) && !findStoppingOperation(deps, stack);
}

/** Runs the stack's open check, if it has one. Returns what is wrong or could not be checked, and never throws. */
export async function checkPages(
  parent: OperationContext,
  stack: string,
  options: CheckOptions,
): Promise<string | null> {
  const { deps } = parent;
  try {
    const [check, applied] = [deps.state.stack.pageChecks.get(stack), deps.store.applied(stack)];
    if (!check || !applied || !canCheckPages(deps, stack)) return null;
    const ctx = parent.forStack(stack);
    const { answers, obstacles } = await askKnownPages(ctx, applied, check, options);
    const current = deps.state.stack.pageChecks.get(stack);
    if (current?.id !== check.id || !canCheckPages(deps, stack)) return null;
    const isStillDown = current.failure !== undefined && !answers.some(isGoodAnswer);
    const bad = answers.filter(({ verdict }) => verdict === 'failed' || (verdict === 'unproven' && isStillDown));
    if (bad.length === 0 && obstacles.size > 0)
      return `${stack} was not asked for a page: ${[...obstacles.values()].join('; ')}`;
    const failure = bad.length > 0 ? `after the ${check.after}, ${bad.map(describeAnswer).join('; ')}` : null;
    if (failure && options.isBrief && bad.every(({ after }) => !after || isStarting(after)))
      return `${stack} may still be starting: ${failure}`;
    if (failure !== current.failure) await storeVerdict(ctx, applied, current, failure);
    return failure && `${stack} does not work: ${failure}`;
  } catch (error) {
    return deps.redact(`the page of ${stack} was not checked: ${getErrorMessage(error)}`);
  }
}

async function askKnownPages(
  ctx: OperationContext,
  applied: Applied,
  check: PageCheck,
  options: CheckOptions,
): Promise<LaterAnswers> {
  const { desired } = applied;
  const { stack, resolved } = await loadDeployedSubject(ctx, applied, options.signal);
  const known = listWorkingPages(ctx.deps, applied.stack);
  const asksOnce = options.isBrief || check.failure !== undefined;
  // A restored version has no `ask`, and a correction in git must apply while the stack is held or rolled back.
  const { ask = {} } = (await readCurrentFleet(ctx))?.fleet.stacks.get(applied.stack) ?? stack;
  const services = listAskedServices({ ...stack, ask }, desired, findPublicHosts(await resolved.project()))
    .filter((service) => selectAnswers(known, service).length > 0)
    .map((service) => (asksOnce ? { ...service, waitMs: 0 } : service));
  return compareLaterAnswers({ ctx, desired }, services, {
    before: known,
    ofCopy: known,
    // The known answers may be those of another version, with other ports.
    untried: services.map(({ name }) => name),
    timeoutMs: Math.min(stack.timeoutMs ?? ctx.deps.settings.timeoutMs, START_WAIT_MS),
    signal: options.isBrief ? AbortSignal.any([options.signal, AbortSignal.timeout(BRIEF_MS)]) : options.signal,
  });
}

async function storeVerdict(
  { deps, observer }: OperationContext,
  { stack, revision, desired }: Applied,
  check: PageCheck,
  failure: string | null,
): Promise<void> {
  const { store, state } = deps;
  if (failure) state.stack.pageChecks.put(stack, { ...check, failure });
  else state.stack.pageChecks.delete(stack);
  if (!failure && !check.failure) return;
  if (failure && !check.failure) {
    publishEvent(deps, { stack, level: 'warning', reason: 'PageFailed', message: failure, revision });
    const [run] = store.runs({ stack, operations: [check.after], outcome: 'succeeded', limit: 1 });
    if (run) state.runResults.save({ ...run, message: failure });
  }
  if (!failure)
    publishEvent(deps, { stack, level: 'info', reason: 'PageRecovered', message: 'the page works again', revision });
  updateHealth(deps, stack, await observer.observeStacks([desired]));
}
