// Compares the answers of a rehearsal's copy before and after the update.
import type { ComparedAnswer } from '../../core/ask/evidence.ts';
import { listAskedServices } from '../../core/ask/settings.ts';
import { Fault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import { describeObstacles, type FirstAnswers, findLiveStack, readFirstAnswers } from '../ask/first-answers.ts';
import { rememberAnswers } from '../ask/known-answers.ts';
import { compareLaterAnswers, findAnswerFault } from '../ask/later-answers.ts';
import { withServiceLog } from '../ask/service-log.ts';
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { CopyOptions } from '../restore/drill/copies.ts';

export class AnswerWatch {
  answers: readonly ComparedAnswer[] = [];
  /** The services that could not be asked. */
  readonly gaps: string[] = [];
  readonly #isolated: OperationContext;
  /** The update as the live stack would get it. Its settings apply to both versions. */
  readonly #planned: EvaluatedStack;
  readonly #options: CopyOptions;
  #before: FirstAnswers = { answers: [], missingPorts: new Map(), obstacles: new Map() };
  #hasStarted = false;

  constructor(isolated: OperationContext, planned: EvaluatedStack, options: CopyOptions) {
    this.#isolated = isolated;
    this.#planned = planned;
    this.#options = options;
  }

  /** `hasStarted` is false if the version before the update did not come up. */
  async askBefore(ctx: OperationContext, desired: Desired, hasStarted: boolean): Promise<void> {
    const { name, stack, health } = this.#planned;
    const { signal, note } = this.#options;
    const known = ctx.deps.state.stack.answers.get(name) ?? [];
    const question = {
      live: findLiveStack(ctx, name),
      known,
      waits: hasStarted && health.state !== 'failed',
      signal,
      note,
    };
    this.#before = await readFirstAnswers(
      { ctx: this.#isolated, desired },
      listAskedServices(stack, desired),
      question,
    );
    this.#hasStarted = hasStarted;
    this.gaps.push(...describeObstacles(this.#before));
    if (hasStarted) rememberAnswers(ctx.deps.state, name, this.#before);
  }

  /** Throws ANSWER_FAILED if a good answer has turned bad. */
  async compare(updated: EvaluatedStack): Promise<void> {
    const { stack } = this.#planned;
    const { signal, note } = this.#options;
    const { answers: before, missingPorts, obstacles } = this.#before;
    const copy = { ctx: this.#isolated, desired: updated.resolved.desired };
    const hasAnswered = (name: string): boolean => before.some(({ service }) => service === name);
    // A service that ran without speaking HTTP has nothing to compare.
    const isMute = (name: string): boolean => this.#hasStarted && missingPorts.has(name) && !hasAnswered(name);
    const services = listAskedServices(stack, copy.desired).filter(({ name }) => !isMute(name) && !obstacles.has(name));
    const timeoutMs = stack.timeoutMs ?? this.#isolated.deps.settings.timeoutMs;
    const later = await compareLaterAnswers(copy, services, { before, timeoutMs, signal, note });
    this.answers = later.answers;
    this.gaps.push(...describeObstacles(later));
    const fault = findAnswerFault(later.answers);
    if (fault) throw await withServiceLog(copy, updated.stack, fault, signal);
    for (const [service, reason] of later.obstacles)
      if (hasAnswered(service))
        throw new Fault('REHEARSAL_INCONCLUSIVE', `cannot ask service ${service} after the update: ${reason}`);
  }
}
