// Reports a hold of the start check as one problem, which also stands for the failed deploy and the vanished data.

import type { HoldFacts } from '../start-check/stake.ts';
import { findCondition } from '../status/condition.ts';
import { FAULT_REASONS } from '../status/fault-reason.ts';
import { clear, type Finding, failing, type Problem } from './problem.ts';
import { describeStack, EVENT_DELAY_MS, type StackFacts } from './stack-findings.ts';

/** `docker compose down --volumes` deletes one volume after the other, and the alert should name them all. */
const HOLD_DELAY_MS = 2_000;
/** Chat servers cut a message at about twice this length, which must not cost the cure. */
const MAX_STAKES_BEFORE_CURE = 1_000;

export interface AlertedHold extends HoldFacts {
  readonly isDown?: boolean;
  /** A hold that follows an acceptance is a new one. */
  readonly afterAcceptanceAtMs?: number;
}

export function findHoldFinding({ stack, conditions }: StackFacts, hold: AlertedHold, open?: Problem): Finding {
  const [ready, healthy] = [findCondition(conditions, 'Ready'), findCondition(conditions, 'Healthy')];
  const stakes = [...hold.stakes, ...(hold.isDown && healthy?.status === 'False' ? [healthy.message] : [])].join('\n');
  const parts = stakes.length > MAX_STAKES_BEFORE_CURE ? [hold.cure, stakes] : [stakes, hold.cure];
  const content = {
    ...describeStack(stack, 'held to prevent a loss', ready?.revision),
    level: 'error',
    topic: 'deploy',
    reason: FAULT_REASONS[hold.code],
    message: parts.join('\n'),
  } as const;
  // The hold is announced again only if more is at stake than its receivers were told.
  const prefix = `${hold.afterAcceptanceAtMs ?? 0} `;
  const told = (open?.stages ?? []).flatMap((stage) =>
    stage.startsWith(prefix) ? Number(stage.slice(prefix.length)) : [],
  );
  return { ...failing(content, HOLD_DELAY_MS), stage: `${prefix}${Math.max(hold.stakes.length, ...told)}` };
}

export function describeHoldEnd({ stack, conditions }: StackFacts): Finding {
  const { message = '', revision } = findCondition(conditions, 'Ready') ?? {};
  const content = {
    ...describeStack(stack, 'no longer held', revision),
    topic: 'deploy',
    reason: 'Recovered',
    message,
  };
  return clear(content, EVENT_DELAY_MS);
}
