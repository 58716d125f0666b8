// Names and colours a request.

import type { RequestReview } from '../../../../src/app/requests/review.ts';
import { formatRequestTitle } from '../../../../src/core/request/title.ts';
import { StatusBadge } from '../../components/status-badge.tsx';
import type { Tone } from '../../status/stack-status.ts';

const TONES: Readonly<Record<string, Tone>> = {
  awaitingApprovals: 'warn',
  ready: 'busy',
  scheduled: 'busy',
  claimed: 'busy',
  executing: 'busy',
  succeeded: 'good',
  withdrawn: 'neutral',
  expired: 'neutral',
  gone: 'neutral',
};

export function getTone({ state, reason, isBlocked }: RequestReview): Tone {
  if (isBlocked) return 'bad';
  return reason === 'request-unsigned' ? 'warn' : (TONES[state] ?? 'bad');
}

export const isOpen = ({ isFinished, state }: RequestReview): boolean => !isFinished && state !== 'gone';

/** A pull request can hold another version of a request that is on the branch. */
export const getKey = ({ id, pullRequest }: RequestReview): string => `${id} ${pullRequest?.number}`;

export const requestHref = (id: string): string => `#/requests/${encodeURIComponent(id)}`;

export const formatTitle = (request: RequestReview): string => formatRequestTitle(request);

export function RequestBadge({ request }: { readonly request: RequestReview }) {
  return <StatusBadge tone={getTone(request)}>{request.headline}</StatusBadge>;
}
