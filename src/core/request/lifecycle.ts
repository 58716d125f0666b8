// Defines the request lifecycle as a statechart in plain JSON, and the stored snapshot of a request.
import type { RequestStateCode } from '../trust/authorisation-codes.ts';

export const REQUEST_STATES = [
  'observed',
  'verifying',
  'awaitingApprovals',
  'scheduled',
  'claimed',
  'executing',
  'succeeded',
  'failed',
  'rejected',
  'expired',
  'withdrawn',
  'refused',
  'indeterminate',
] as const;
export type RequestState = (typeof REQUEST_STATES)[number];

export const REQUEST_EVENTS = [
  /** Starts or repeats the evaluation. */
  'VERIFY',
  /** The request file changed, so the lifecycle restarts. */
  'AMEND',
  'AWAIT',
  'SCHEDULE',
  'CLAIM',
  'EXECUTE',
  'SUCCEED',
  'FAIL',
  'REJECT',
  'EXPIRE',
  'WITHDRAW',
  'REFUSE',
  /** The outcome is unknown. The request is never retried automatically. */
  'DOUBT',
] as const;
export type RequestEvent = (typeof REQUEST_EVENTS)[number];

interface LifecycleNode {
  readonly description: string;
  readonly type?: 'final';
  readonly on?: Readonly<Partial<Record<RequestEvent, { readonly target: RequestState }>>>;
}

const to = (target: RequestState) => ({ target });
/** These transitions can end a request until it is claimed. */
const earlyExits = {
  REJECT: to('rejected'),
  EXPIRE: to('expired'),
  WITHDRAW: to('withdrawn'),
  REFUSE: to('refused'),
} as const;
const final = (description: string): LifecycleNode => ({ description, type: 'final' });

/** Terminal states have no transitions, and only `scheduled` leads to `claimed`. The chart has no side effects. */
export const REQUEST_CHART = {
  id: 'request',
  description: 'the request lifecycle',
  initial: 'observed',
  states: {
    observed: { description: 'the request file was found', on: { VERIFY: to('verifying'), AMEND: to('observed') } },
    verifying: {
      description: 'the request is being evaluated, or lacks something other than approvals',
      on: {
        VERIFY: to('verifying'),
        AMEND: to('observed'),
        AWAIT: to('awaitingApprovals'),
        SCHEDULE: to('scheduled'),
        ...earlyExits,
      },
    },
    awaitingApprovals: {
      description: 'approvals are missing',
      on: { VERIFY: to('verifying'), AMEND: to('observed'), ...earlyExits },
    },
    scheduled: {
      description: 'the request is approved and runs when it is due',
      on: { VERIFY: to('verifying'), AMEND: to('observed'), CLAIM: to('claimed'), ...earlyExits },
    },
    claimed: {
      description: 'the request ID and nonces are consumed; nothing has been changed yet',
      on: { EXECUTE: to('executing'), REFUSE: to('refused'), FAIL: to('failed'), DOUBT: to('indeterminate') },
    },
    executing: {
      description: 'the operation is running',
      on: { SUCCEED: to('succeeded'), FAIL: to('failed'), DOUBT: to('indeterminate') },
    },
    succeeded: final('the operation succeeded'),
    failed: final('the operation failed'),
    rejected: final('an approver rejected the request'),
    expired: final('the request expired'),
    withdrawn: final('the requester withdrew the request'),
    refused: final('the request was permanently refused'),
    indeterminate: final('the operation was interrupted and its outcome is unknown'),
  },
} as const satisfies {
  readonly id: string;
  readonly description: string;
  readonly initial: RequestState;
  readonly states: Readonly<Record<RequestState, LifecycleNode>>;
};

const getStateNode = (state: RequestState): LifecycleNode => {
  if (!Object.hasOwn(REQUEST_CHART.states, state)) throw new Error(`unknown request state: ${state}`);
  return REQUEST_CHART.states[state];
};

export const isTerminal = (state: RequestState): boolean => getStateNode(state).type === 'final';

/** Reports whether any sequence of events leads from one state to another. A state is reachable from itself. */
export function isReachable(from: RequestState, target: RequestState): boolean {
  const seen = new Set<RequestState>([from]);
  for (const state of seen) for (const { target: next } of Object.values(getStateNode(state).on ?? {})) seen.add(next);
  return seen.has(target);
}

/** Marks a pending request whose file was removed from the branch. If the file returns, it needs new signatures. */
export const REMOVED_FROM_BRANCH = 'left-the-branch' satisfies RequestStateCode;

export interface RequestHistoryEntry {
  readonly state: RequestState;
  readonly atMs: number;
  readonly reason: string;
}

/** The state of a request, as stored in the ledger and printed by `requests -o json`. */
export interface RequestSnapshot {
  /** The version of this format. */
  readonly chart: 1;
  readonly id: string;
  /** The SHA-256 of the evaluated file, or null if the file could not be read. */
  readonly subject: string | null;
  readonly state: RequestState;
  /** The code that explains why the request is in this state. */
  readonly reason: string;
  /** A human-readable explanation. */
  readonly detail: string;
  readonly sinceMs: number;
  /** The state changes, oldest first. */
  readonly history: readonly RequestHistoryEntry[];
  /** While the file is off the branch, the commit at which it was first found missing. Older records lack this field. */
  readonly removedAtCommit?: string;
  /** The last removal of each version of the file, by digest. Older records lack this field. */
  readonly removals?: Readonly<Record<string, { readonly commit: string; readonly atMs: number }>>;
  /** While the request waits for free space, the fault code. It identifies the cause, as the sizes in `detail` vary. */
  readonly waitCode?: string;
}

/** The stored reason of a request that is authorised but blocked. */
export const WAITING_REASON = 'waits';

/** Whether the request has spent its approvals and has not ended. */
export const isClaimed = (snapshot: Pick<RequestSnapshot, 'state'> | null): boolean =>
  snapshot?.state === 'claimed' || snapshot?.state === 'executing';

/** Whether the request was executed and has ended. It has no receipt if a lost controller executed it. */
export const hasRun = (snapshot: Pick<RequestSnapshot, 'state'> | null): boolean =>
  snapshot?.state === 'succeeded' || snapshot?.state === 'failed' || snapshot?.state === 'indeterminate';
