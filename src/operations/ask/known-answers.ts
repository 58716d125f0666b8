// Remembers how the copies of a stack have answered, so that a drill can tell a broken application from one that never
// works in isolation.

import { isWorking, type ServiceAnswer } from '../../core/ask/compare.ts';
import type { State } from '../../state/state.ts';
import type { FirstAnswers } from './first-answers.ts';

/**
 * `first` is from a copy of a deployed version. A good answer stays on record if that copy gave a bad one, or gave none
 * on a port that the live service has.
 */
export function rememberAnswers(state: State, stack: string, first: FirstAnswers): void {
  if (first.obstacles.size > 0) return;
  state.stack.answers.put(stack, withKnownAnswers(first, state.stack.answers.get(stack) ?? []));
}

/** Puts the good answers of earlier copies in the place of the bad or missing ones in `first`. */
export function withKnownAnswers(first: FirstAnswers, earlier: readonly ServiceAnswer[]): readonly ServiceAnswer[] {
  const isStillDue = (known: ServiceAnswer): boolean =>
    first.answers.some((latest) => isSameRequest(known, latest) && !isWorking(latest.answer)) ||
    isMissing(first, known);
  const kept = earlier.filter((known) => isWorking(known.answer) && isStillDue(known));
  const others = first.answers.filter((latest) => !kept.some((known) => isSameRequest(known, latest)));
  return [...kept, ...others];
}

export const isMissing = ({ missingPorts }: FirstAnswers, { service, answer }: ServiceAnswer): boolean =>
  missingPorts.get(service)?.includes(answer.port) ?? false;

const isSameRequest = (a: ServiceAnswer, b: ServiceAnswer): boolean =>
  a.service === b.service && a.path === b.path && a.answer.port === b.answer.port;
