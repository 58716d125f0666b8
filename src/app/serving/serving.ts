// The service that the HTTP API needs besides those of the CLI.

import { Fault } from '../../core/fault.ts';
import { redactJson } from '../../core/redact-json.ts';
import type { CommitSummary } from '../../core/state/revision.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import type { EventFilter, EventMatcher } from '../../core/status/event-filter.ts';
import type { OperationContext } from '../../operations/context.ts';
import { summarizeCommit } from '../../operations/source/last-change.ts';
import { type EventDelivery, getLatestEventSeq, subscribeToEvents } from '../../state/event-bus.ts';
import type { Call } from '../call.ts';
import { type ReconcileInput, type ReconcileNowResult, waitUntilReady } from '../deployments/reconcile.ts';
import { expose } from '../expose.ts';
import { matchEvents, showEvent } from '../stacks/events.ts';
import { findFailingChange, findWaitingChange } from '../stacks/failing-change.ts';
import { requireStack, requireStackOrData } from '../stacks/lookup.ts';
import { runningControllers } from '../system/running-controller.ts';
import { getWebhookInbox } from '../system/webhook-inbox.ts';
import { fetchIfUnknown, recordAction, resumeKeepingData, triggerController } from './actions.ts';
import { listRefusals } from './refusals.ts';
import { planServedRollback, requestRollback } from './rollback.ts';
import { createSessionStore } from './sessions.ts';
import { SummaryCache } from './summary-cache.ts';

export type { EventDelivery };

export interface SourceStatus {
  /** It never has a login. */
  readonly url: string;
  /** The branch or tag. */
  readonly ref: string;
  /** The newest fetched commit, which need not be accepted. Null before the first fetch. */
  readonly tip: CommitSummary | null;
  /** When a fetch last succeeded. Null if none has since the controller started. */
  readonly fetchedAtMs: number | null;
}

/** `controllerCtx` is the context of the `App` that runs the controller. */
export function createServingService(ctx: OperationContext, controllerCtx: OperationContext) {
  const { deps } = ctx;
  const redact = <T>(value: T): T => redactJson(value, deps.redact);
  return {
    version: deps.settings.version,
    /** Redacts secrets from values that service methods return unredacted, such as a part of a reply's `details`. */
    redact,
    sessions: createSessionStore(ctx),
    summaries: new SummaryCache(ctx),
    requireStack: expose(ctx, requireStack),
    requireStackOrData: expose(ctx, requireStackOrData),
    listRefusals: expose(ctx, listRefusals),
    findFailingChange: expose(ctx, findFailingChange),
    findWaitingChange: expose(ctx, findWaitingChange),
    describeSource: expose(ctx, () => describeSource(controllerCtx)),
    recordAction: expose(ctx, recordAction),
    fetchIfUnknown: expose(ctx, fetchIfUnknown),
    triggerController: expose(ctx, triggerController),
    waitUntilReady: expose(ctx, waitUntilReadyAtLastFetch),
    /** Works only on the `App` that runs the controller. */
    notifyWebhook: (): void => getWebhookInbox(ctx).notify(),
    resume: expose(ctx, resumeKeepingData),
    planRollback: expose(ctx, planServedRollback),
    requestRollback: expose(ctx, requestRollback),
    matchEvents: (filter: EventFilter): EventMatcher => matchEvents(ctx, filter),
    getLatestEventSeq: (): number => getLatestEventSeq(deps.store),
    /** Synchronous, so that a caller can join a subscription without missing or repeating an event. */
    readEventsAfter: (afterSeq: number, limit: number) =>
      redact(deps.store.events({ afterSeq, limit }).map((event) => showEvent(ctx, event))),
    async *subscribeToEvents(afterSeq: number, signal: AbortSignal): AsyncGenerator<EventDelivery> {
      for await (const delivery of subscribeToEvents(deps, { afterSeq }, signal))
        yield redact(delivery.kind === 'event' ? { ...delivery, event: showEvent(ctx, delivery.event) } : delivery);
    },
  };
}

async function describeSource(ctx: OperationContext): Promise<SourceStatus> {
  const { source } = ctx.deps;
  return {
    // The source has already split off any login.
    url: source.spec.url,
    ref: source.spec.ref,
    tip: await summarizeCommit(ctx.deps, (await source.tip()) ?? ''),
    fetchedAtMs: runningControllers.get(ctx)?.controller.fetchedAtMs ?? null,
  };
}

/** Throws if the controller's last fetch failed: the stacks would otherwise count as Ready at an old commit. */
function waitUntilReadyAtLastFetch(
  ctx: OperationContext,
  input: Omit<ReconcileInput, 'wait'>,
  call: Call,
): Promise<ReconcileNowResult> {
  const outage = ctx.deps.store.conditions(FLEET).find(({ reason }) => reason === 'SourceUnreachable');
  if (outage) throw new Fault('GIT_UNREACHABLE', outage.message);
  return waitUntilReady(ctx, { ...input, wait: true }, call);
}
