// Asks the application that a drill has restored, and compares its answers with those of earlier copies.
import { compareAnswers, isGatewayError, isWorking, listSide, type ServiceAnswer } from '../../../core/ask/compare.ts';
import type { ComparedAnswer } from '../../../core/ask/evidence.ts';
import { listAskedServices } from '../../../core/ask/settings.ts';
import type { Fault } from '../../../core/fault.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { describeObstacles, findLiveStack, readFirstAnswers } from '../../ask/first-answers.ts';
import { isMissing, readBlindSpot, rememberAnswers } from '../../ask/known-answers.ts';
import { compareLaterAnswers, findAnswerFault, selectAnswers } from '../../ask/later-answers.ts';
import { withServiceLog } from '../../ask/service-log.ts';
import type { OperationContext } from '../../context.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import type { CopyOptions } from './copies.ts';

export interface DrilledAnswers {
  readonly answers: readonly ComparedAnswer[];
  /** Describes the services that could not be asked, or whose answers show nothing. */
  readonly gaps: readonly string[];
  readonly fault: Fault | null;
}

export interface DrilledCopy {
  readonly stack: string;
  /** The stack as git declares it now. Its `ask` applies, so that a correction needs no new backup. */
  readonly declared: LoadedStack | undefined;
  readonly isolated: OperationContext;
  readonly restored: EvaluatedStack;
  /** Whether the stack's settings name services of other stacks that were not copied with it. */
  readonly lacksUpstreams: boolean;
}

export async function askRestoredCopy(
  ctx: OperationContext,
  { stack, declared, isolated, restored, lacksUpstreams }: DrilledCopy,
  { signal, note }: CopyOptions,
): Promise<DrilledAnswers> {
  const { state, settings } = ctx.deps;
  const copy = { ctx: isolated, desired: restored.resolved.desired };
  const services = listAskedServices({ ...restored.stack, ask: declared?.ask ?? {} }, copy.desired);
  const known = state.stack.answers.get(stack) ?? [];
  const first = await readFirstAnswers(copy, services, {
    live: findLiveStack(ctx, stack),
    known,
    waits: true,
    signal,
    note,
  });
  // A version may have closed a port on purpose. Silence counts only while the live service listens there.
  const isExpected = (one: ServiceAnswer): boolean =>
    isWorking(one.answer) && (first.answers.some(({ service }) => service === one.service) || isMissing(first, one));
  const before = services.flatMap((service) => selectAnswers(known, service)).filter(isExpected);
  const compared = compareAnswers(before, first.answers).answers;
  const doubtful = services.filter(({ name }) =>
    compared.some(({ service, verdict }) => service === name && verdict === 'failed'),
  );
  const timeoutMs = declared?.timeoutMs ?? settings.timeoutMs;
  const later = await compareLaterAnswers(copy, doubtful, { before, timeoutMs, signal, note });
  const answers = [
    ...compared.filter(({ service }) => !later.answers.some((one) => one.service === service)),
    ...later.answers,
  ].map((one) => (lacksUpstreams ? markMissingUpstream(one) : one));
  const fault = findAnswerFault(answers);
  if (!fault) rememberAnswers(state, stack, { ...first, answers: listSide(answers, 'after') });
  const blindSpot = readBlindSpot(state, stack, declared);
  return {
    answers,
    gaps: [...describeObstacles(first), ...(blindSpot ? [blindSpot.message, blindSpot.help] : [])],
    fault: fault && (await withServiceLog(copy, restored.stack, fault, signal)),
  };
}

/** An answer that has turned into an error stays a failure, because an earlier copy needed no upstream for it. */
function markMissingUpstream(compared: ComparedAnswer): ComparedAnswer {
  const { after, verdict } = compared;
  if (verdict !== 'unproven' || !after || !isGatewayError(after)) return compared;
  return { ...compared, after: { ...after, lacksUpstream: true } };
}
