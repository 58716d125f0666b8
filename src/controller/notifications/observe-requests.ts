// Finds the requests that wait or have finished, from the ledger and the open pull requests.

import { type Content, failing, listSubjects, toProblemKey } from '../../core/notify/problem.ts';
import { formatApproveCommand } from '../../core/request/commands.ts';
import {
  isTerminal,
  REMOVED_FROM_BRANCH,
  type RequestSnapshot,
  type RequestState,
  WAITING_REASON,
} from '../../core/request/lifecycle.ts';
import { isPseudoStack } from '../../core/state/stack-id.ts';
import type { StackEvent } from '../../core/status/event.ts';
import { MAX_AGE_MS } from '../../operations/notify/outbox.ts';
import { listProposedRequests } from '../../operations/pull-requests/follow.ts';
import { isEventOfRequest } from '../../state/codecs/request-event.ts';
import type { Observation } from './observation.ts';

/** A blocked request is reported only after this delay, because it often waits briefly for a deploy of its stack. */
const BLOCKED_DELAY_MS = 60_000;
/**
 * How long to wait before reporting that a request awaits its merge, or that its pull request was closed. An approved
 * request is usually merged at once, and reaches the ledger a little after its pull request has closed.
 */
const MERGE_DELAY_MS = 2 * 60_000;
const MAX_SEARCHED_EVENTS = 10_000;

const ENDINGS: Partial<Record<RequestState, Pick<Content, 'level' | 'reason'> & { readonly summary: string }>> = {
  succeeded: { level: 'info', reason: 'RequestSucceeded', summary: 'succeeded' },
  failed: { level: 'error', reason: 'RequestFailed', summary: 'failed' },
  indeterminate: { level: 'error', reason: 'RequestIndeterminate', summary: 'was interrupted with an unknown outcome' },
  refused: { level: 'warning', reason: 'RequestRefused', summary: 'was refused' },
  expired: { level: 'warning', reason: 'RequestExpired', summary: 'expired' },
  rejected: { level: 'info', reason: 'RequestRejected', summary: 'was rejected' },
  withdrawn: { level: 'info', reason: 'RequestWithdrawn', summary: 'was withdrawn' },
};

export class RequestObserver {
  /** The stack of each request, or undefined if it has none. Only its events name it. */
  readonly #stacks = new Map<string, string | undefined>();

  /** Returns the IDs of the requests whose end it reports. */
  observe(observation: Observation): readonly string[] {
    const { scope, problems, findings, notices } = observation;
    const { trust, state, clock } = scope.deps;
    const snapshots = trust?.ledger?.snapshots() ?? [];
    const reported = snapshots.length === 0 ? new Map() : state.notify.finishedRequests.entries();
    const pending = snapshots.filter(({ id }) => !reported.has(id));
    this.#findStacks(observation, pending);
    const finished: string[] = [];
    const present = new Set<string>();
    for (const { id, state: requestState, reason, detail, sinceMs } of pending) {
      const key = toProblemKey('request', id);
      const ending = ENDINGS[requestState];
      if (reason !== REMOVED_FROM_BRANCH || isTerminal(requestState)) present.add(id);
      if (!present.has(id)) continue;
      if (ending) {
        const content = { ...this.#describe(id, ending.summary, detail), level: ending.level, reason: ending.reason };
        findings.set(key, { state: 'clear', content, delayMs: 0 });
        const isHistory = clock.nowMs() - sinceMs > MAX_AGE_MS;
        if (!isHistory) notices.push({ content, coveredBy: [key] });
        finished.push(id);
      } else if (requestState === 'awaitingApprovals') {
        const content = this.#describe(
          id,
          'waits for approval',
          `${reason}: ${detail}\nrun \`windlass approve ${id} --push\` in a clone`,
        );
        const finding = failing({ ...content, level: 'warning', reason: 'RequestAwaitsApproval' });
        findings.set(key, { ...finding, stage: 'approval' });
      } else if (reason === WAITING_REASON) {
        const content = this.#describe(id, 'is approved but cannot start', detail);
        const finding = failing({ ...content, level: 'warning', reason: 'RequestBlocked' }, BLOCKED_DELAY_MS);
        findings.set(key, { ...finding, stage: 'blocked' });
      }
    }
    const merged = new Set(snapshots.map(({ id }) => id));
    for (const request of listProposedRequests(scope.deps).filter(({ id }) => !merged.has(id))) {
      const { id, stacks, justification, pullRequest } = request;
      present.add(id);
      this.#stacks.set(id, stacks[0]);
      const subject = `in pull request ${pullRequest}: ${justification}`;
      const lacksApproval = request.state === 'awaitingApprovals';
      const content = lacksApproval
        ? {
            ...this.#describe(
              id,
              'waits for approval',
              `${subject}\nrun \`${formatApproveCommand(request)}\` in a clone`,
            ),
            reason: 'RequestAwaitsApproval',
          }
        : { ...this.#describe(id, 'is approved and waits for its merge', subject), reason: 'RequestAwaitsMerge' };
      const finding = failing({ ...content, level: 'warning' }, lacksApproval ? 0 : MERGE_DELAY_MS);
      findings.set(toProblemKey('request', id), { ...finding, stage: lacksApproval ? 'approval' : 'merge' });
    }
    for (const id of listSubjects(problems, 'request').filter((open) => !present.has(open))) {
      const wasProposed = Boolean(scope.deps.forge) && !merged.has(id);
      const content = wasProposed
        ? this.#describe(id, 'no longer waits', 'its pull request was closed, or it can no longer run')
        : this.#describe(id, 'was removed', 'the request is no longer in git');
      findings.set(toProblemKey('request', id), {
        state: 'clear',
        content: { ...content, level: 'info', reason: 'Removed' },
        delayMs: wasProposed ? MERGE_DELAY_MS : 0,
      });
    }
    return finished;
  }

  /**
   * Finds the stack of each pending request in the events. The whole event log is searched only if a request is new.
   */
  #findStacks({ scope, problems, events }: Observation, pending: readonly RequestSnapshot[]): void {
    const hasNew = pending.some(({ id }) => !this.#stacks.has(id));
    const searched: readonly StackEvent[] = hasNew ? scope.deps.store.events({ limit: MAX_SEARCHED_EVENTS }) : events;
    for (const { id } of pending) {
      const stack = searched.findLast((event) => !isPseudoStack(event.stack) && isEventOfRequest(event, id))?.stack;
      // A request keeps the stack that was first found for it, because the later events of a clone or move name the
      // target stack.
      this.#stacks.set(id, this.#stacks.get(id) ?? problems.get(toProblemKey('request', id))?.stack ?? stack);
    }
  }

  #describe(id: string, summary: string, message: string): Omit<Content, 'level' | 'reason'> {
    const stack = this.#stacks.get(id);
    const title = `${stack === undefined ? '' : `${stack}: `}request ${id} ${summary}`;
    return { topic: 'request', request: id, ...(stack === undefined ? {} : { stack }), title, message };
  }
}
