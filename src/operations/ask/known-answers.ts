// Remembers how the copies of a stack have answered, so that a drill can tell a broken application from one that never
// works in isolation.

import { type BlindSpot, findBlindSpot, OTHER_PROTOCOLS } from '../../core/ask/blind-spots.ts';
import {
  compareAnswers,
  isGatewayError,
  isWorking,
  provesNothing,
  type ServiceAnswer,
} from '../../core/ask/compare.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { State } from '../../state/state.ts';
import type { FirstAnswers } from './first-answers.ts';

/**
 * `first` is from a copy of a deployed version. A good answer stays on record if that copy gave a bad one, or gave none
 * on a port that the live service has.
 */
export function rememberAnswers(state: State, stack: string, first: FirstAnswers): void {
  if (first.obstacles.size > 0) return;
  const earlier = state.stack.answers.get(stack) ?? [];
  // Only a drill finds out that a proxy's upstreams are missing, and a rehearsal must not erase that.
  const answers = withKnownAnswers(first, earlier).map(
    (now) =>
      earlier.find((one) => one.answer.lacksUpstream && isSameRequest(one, now) && isGatewayError(now.answer)) ?? now,
  );
  const useful = answers.filter(({ answer }) => !answer.guessedPath || isWorking(answer));
  state.stack.answers.put(stack, useful.map(toLastingAnswer));
  const closed = [...first.missingPorts].flatMap(([service, ports]) =>
    ports.filter((port) => !OTHER_PROTOCOLS.includes(port)).map((port) => ({ service, port })),
  );
  if (closed.length > 0) state.stack.closedPorts.put(stack, closed);
  else state.stack.closedPorts.delete(stack);
}

/**
 * Corrects the record after a deploy that has changed the host name, or has closed or moved a page on purpose. A page
 * that works live, but not in `ofCopy`, now needs something that copies lack, and must not fail their drills.
 */
export function rememberMoves(
  state: State,
  stack: string,
  deployed: readonly ServiceAnswer[],
  ofCopy: readonly ServiceAnswer[],
): void {
  const update = (known: ServiceAnswer): ServiceAnswer => {
    const now = deployed.find((one) => isSameRequest(known, one));
    if (!now) return known;
    if (provesNothing(now.answer)) return now;
    const isolated = ofCopy.find((one) => isSameRequest(known, one));
    if (isolated && !isWorking(isolated.answer) && isWorking(now.answer)) return toLastingAnswer(isolated);
    return now.answer.host ? { ...known, answer: { ...known.answer, host: now.answer.host } } : known;
  };
  const answers = state.stack.answers.get(stack);
  if (answers) state.stack.answers.put(stack, answers.map(update));
}

/** After an update that has repaired a page, only the updated copy has shown that the page can work. */
export function rememberRepairs(state: State, stack: string, ofCopy: readonly ServiceAnswer[]): void {
  const known = state.stack.answers.get(stack) ?? [];
  const repaired = ofCopy.filter(
    (now) => isWorking(now.answer) && !known.some((one) => one.service === now.service && isWorking(one.answer)),
  );
  const others = known.filter((one) => !repaired.some((now) => isSameRequest(one, now)));
  if (repaired.length > 0) state.stack.answers.put(stack, [...others, ...repaired.map(toLastingAnswer)]);
}

/**
 * A later copy has other data. A new word in its title may be the subject of the newest post, and a generated style may
 * be among the files that the copy leaves out.
 */
function toLastingAnswer(known: ServiceAnswer): ServiceAnswer {
  const { page, assets: _assets, ...answer } = known.answer;
  if (!page) return { ...known, answer };
  return { ...known, answer: { ...answer, page: { bytes: page.bytes, noticeWords: page.noticeWords } } };
}

/** `declared` is the stack in git, whose `ask` may have turned a service off since its last copy. */
export const readBlindSpot = (state: State, stack: string, declared?: LoadedStack): BlindSpot | null =>
  findBlindSpot(state.stack.answers.get(stack) ?? [], state.stack.closedPorts.get(stack) ?? [], declared?.ask);

/** Puts the good answers of earlier copies in the place of the bad or missing ones in `first`. */
export function withKnownAnswers(first: FirstAnswers, earlier: readonly ServiceAnswer[]): readonly ServiceAnswer[] {
  const isStillDue = (known: ServiceAnswer): boolean =>
    first.answers.some(
      (latest) => isSameRequest(known, latest) && compareAnswers([known], [latest]).answers[0]?.verdict === 'failed',
    ) || isMissing(first, known);
  const kept = earlier.filter((known) => isWorking(known.answer) && isStillDue(known));
  const others = first.answers.filter((latest) => !kept.some((known) => isSameRequest(known, latest)));
  return [...kept, ...others];
}

export const isMissing = ({ missingPorts }: FirstAnswers, { service, answer }: ServiceAnswer): boolean =>
  missingPorts.get(service)?.includes(answer.port) ?? false;

const isSameRequest = (a: ServiceAnswer, b: ServiceAnswer): boolean =>
  a.service === b.service && a.path === b.path && a.answer.port === b.answer.port;
