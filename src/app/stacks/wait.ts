// Waits until a condition of some stacks is true, and reports what the controller does with them meanwhile.

import { waitAtMost } from '../../core/async/race.ts';
import { oneLine } from '../../core/escape-text.ts';
import { Fault, getErrorMessage, ignoreFault } from '../../core/fault.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import { shortenRevision } from '../../core/status/format-condition.ts';
import { listObservations } from '../../core/status/rehearsal.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listCurrentSteps } from '../../state/current-steps.ts';
import { listRehearsals } from '../../state/rehearsal-results.ts';
import type { Call } from '../call.ts';
import { listStackRequests } from '../requests/activity.ts';
import { fetchFleet, noteSlowFetch } from '../source.ts';
import { findController } from '../system/controller-link.ts';
import { followSteps } from '../system/deploy-steps.ts';
import { AwaitedRevision } from './awaited-revision.ts';
import { requireStack } from './lookup.ts';
import { type WaitGoal, WaitJudge, type WaitResult } from './wait-judge.ts';

const POLL_MS = 100;
/** After how long `wait` says what it is waiting for. */
const WAIT_PROGRESS_MS = 10_000;
/** A step that is over sooner needs no explanation. */
const SLOW_STEP_MS = 3_000;
const MAX_REPORTED_STACKS = 10;
/** The fetch gets the timeout of the wait, within these limits. */
const FETCH_LIMIT_MS = { min: 10_000, max: 30_000 };

export interface WaitInput extends WaitGoal {
  readonly stacks: readonly string[];
  readonly timeoutMs: number;
  /** Set for a caller of the API, who must not cause a fetch. */
  readonly usesLastFetch?: true;
}

/**
 * Like `waitForCondition`, but also accepts the revision `head`, and fails for an unknown stack. Without a revision, it
 * waits for the newest commit that it can find.
 */
export async function waitForStacks(
  ctx: OperationContext,
  input: WaitInput,
  call: Call,
): Promise<readonly WaitResult[]> {
  const { clock } = ctx.deps;
  if (input.stacks.length === 0) throw new Fault('USAGE', 'name at least one stack to wait for');
  if (input.failFast && input.type !== 'Ready')
    throw new Fault('USAGE', `--fail-fast works only with the condition Ready, not ${input.type}`);
  const deadlineMs = clock.nowMs() + input.timeoutMs;
  const revision =
    input.revision === 'head' ? (await noteSlowFetch(ctx, call, fetchFleet(ctx))).revision.commit : input.revision;
  for (const stack of input.stacks)
    await requireStack(ctx, stack).catch(async (error: unknown) => {
      // The awaited commit may be the one that adds the stack.
      const awaited = revision === null ? null : new AwaitedRevision(ctx, revision);
      if (!awaited || !(error instanceof Fault) || error.code !== 'NOT_FOUND') throw error;
      if (!(await awaited.isFetched()))
        call.note(`${stack} is unknown so far; waiting until the controller has fetched ${revision}`);
      while (clock.nowMs() < deadlineMs && !(await awaited.isFetched())) await clock.sleep(10 * POLL_MS, call.stop);
      await requireStack(ctx, stack);
    });
  if (!findController(ctx)) call.note('no controller is running on this state directory yet');
  const goal =
    revision === null ? { revision: await findNewestCommit(ctx, input, call), isNewest: true } : { revision };
  return waitForCondition(ctx, { ...input, ...goal, timeoutMs: deadlineMs - clock.nowMs() }, call);
}

/** Fetches if it may. Otherwise it returns the last fetched commit, or null if there is none, and says so. */
async function findNewestCommit(ctx: OperationContext, input: WaitInput, call: Call): Promise<string | null> {
  const { source, clock, redact } = ctx.deps;
  let why = 'the server does not fetch for a wait';
  if (!input.usesLastFetch) {
    const limitMs = Math.min(Math.max(input.timeoutMs, FETCH_LIMIT_MS.min), FETCH_LIMIT_MS.max);
    const givenUp = new AbortController();
    try {
      const fetching = noteSlowFetch(ctx, call, source.fetch(AbortSignal.any([call.stop, givenUp.signal])));
      if (await waitAtMost(clock, limitMs, fetching)) return await fetching;
      givenUp.abort();
      why = `git has not answered within ${Math.round(limitMs / 1000)} s`;
    } catch (error) {
      call.stop.throwIfAborted();
      why = `cannot fetch: ${oneLine(redact(getErrorMessage(error)))}`;
    }
  }
  const tip = await source.tip().catch(ignoreFault);
  const basis = tip === null ? 'the stored status' : `the last fetched commit ${shortenRevision(tip)}`;
  call.note(`using ${basis}, which may be from before your push (${why})`);
  return tip;
}

/** Lists what `get` shows of the work on these stacks and on the fleet, without the figures of a transfer. */
function* listSlowSteps({ deps }: OperationContext, stacks: readonly string[]): Generator<[string, string]> {
  const [steps, requests] = [listCurrentSteps(deps), listStackRequests(deps)];
  for (const stack of [FLEET, ...stacks.slice(0, MAX_REPORTED_STACKS)]) {
    const request = requests.get(stack);
    if (request) yield [stack, oneLine(`request ${request.id}: ${request.step}`)];
    for (const { text, sinceMs } of steps.get(stack) ?? [])
      if (deps.clock.nowMs() - sinceMs >= SLOW_STEP_MS) yield [stack, text];
  }
}

/**
 * Ends when each stack has met the goal or failed, at the timeout, or with `failFast` when the first one has failed.
 */
export async function waitForCondition(
  ctx: OperationContext,
  { stacks, timeoutMs, ...goal }: WaitInput,
  { stop, note }: Call,
): Promise<readonly WaitResult[]> {
  const { clock } = ctx.deps;
  const reportAtMs = clock.nowMs() + WAIT_PROGRESS_MS;
  // A deploy that is retried repeats its steps and its error, which tells the reader nothing new.
  const said = new Set<string>();
  const sayOnce = (stack: string, text: string, line = `${stack}: ${text}`): void => {
    if (!said.has(`${stack} ${text}`)) note(line);
    said.add(`${stack} ${text}`);
  };
  const deadlineMs = clock.nowMs() + timeoutMs;
  const judge = new WaitJudge(ctx, goal);
  const listNewSteps = followSteps(ctx.deps, stacks);
  const results = new Map<string, WaitResult>();
  for (let open = [...new Set(stacks)]; ; await clock.sleep(POLL_MS, stop)) {
    const judged = await judge.judge(open);
    for (const { stack, line } of listNewSteps()) sayOnce(stack, line);
    for (const result of judged) {
      const { stack, outcome, condition } = result;
      const isNew = results.has(stack) && results.get(stack)?.condition?.message !== condition?.message;
      if (isNew && outcome === 'waiting' && condition?.status === 'False' && condition.message)
        sayOnce(stack, condition.message);
      results.set(stack, result);
      for (const line of listRehearsalWarnings(ctx, result)) sayOnce(stack, line);
    }
    const waiting = judged.filter(({ outcome }) => outcome === 'waiting');
    const givesUp = goal.failFast && judged.some(({ outcome }) => outcome === 'failed');
    if (waiting.length === 0 || givesUp || clock.nowMs() >= deadlineMs) return [...results.values()];
    open = waiting.map(({ stack }) => stack);
    for (const [stack, text] of listSlowSteps(ctx, open)) sayOnce(stack, text);
    if (clock.nowMs() < reportAtMs) continue;
    for (const { stack, condition } of waiting.slice(0, MAX_REPORTED_STACKS)) {
      const isOfOtherCommit = condition?.status === 'True' && !condition.revision.startsWith(goal.revision ?? '');
      const [reason, message] = isOfOtherCommit
        ? ['', `its status is not yet that of commit ${shortenRevision(goal.revision ?? '')}`]
        : [condition?.reason ?? '', condition?.message];
      sayOnce(stack, message || reason, [`still waiting for ${stack}`, reason, message].filter(Boolean).join(': '));
    }
  }
}

/** A wait that begins after the deploy has missed the steps with these warnings. */
function listRehearsalWarnings({ deps }: OperationContext, { stack, outcome }: WaitResult): readonly string[] {
  if (outcome !== 'met') return [];
  const revision = deps.store.applied(stack)?.revision;
  const rehearsed = listRehearsals(deps, stack).find(({ result }) => result.revision === revision);
  return rehearsed ? listObservations(rehearsed.result).map((line) => `warning: ${line}`) : [];
}
