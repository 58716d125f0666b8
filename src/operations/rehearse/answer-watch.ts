// Compares the answers of a rehearsal's copy before and after the update.
import { isServerError, isWorking, type ServiceAnswer } from '../../core/ask/compare.ts';
import type { ComparedAnswer } from '../../core/ask/evidence.ts';
import { findRenames } from '../../core/ask/renames.ts';
import { type AskedService, listAskedServices } from '../../core/ask/settings.ts';
import { Fault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import { describeObstacles, type FirstAnswers, findLiveStack, readFirstAnswers } from '../ask/first-answers.ts';
import { rememberAnswers, withKnownAnswers } from '../ask/known-answers.ts';
import { compareLaterAnswers, findAnswerFault } from '../ask/later-answers.ts';
import { listNewErrors, readLoggedErrors, withServiceLog } from '../ask/service-log.ts';
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { CopyOptions } from '../restore/drill/copies.ts';

export class AnswerWatch {
  answers: readonly ComparedAnswer[] = [];
  /** The services that could not be asked. */
  readonly gaps: string[] = [];
  /** The errors that only the new version has logged. Harmless updates cause some too, so they hold nothing. */
  newErrors: readonly string[] = [];
  readonly #isolated: OperationContext;
  /** The update as the live stack would get it. Its settings apply to both versions. */
  readonly #planned: EvaluatedStack;
  readonly #options: CopyOptions;
  #before: FirstAnswers = { answers: [], missingPorts: new Map(), obstacles: new Map() };
  #hasStarted = false;
  #oldErrors: readonly string[] = [];
  #known: readonly ServiceAnswer[] = [];
  #oldServices: readonly AskedService[] = [];

  constructor(isolated: OperationContext, planned: EvaluatedStack, options: CopyOptions) {
    this.#isolated = isolated;
    this.#planned = planned;
    this.#options = options;
  }

  /** `hasStarted` is false if the version before the update did not come up. It has skipped `owedMs` of settling. */
  async askBefore(ctx: OperationContext, desired: Desired, hasStarted: boolean, owedMs: number): Promise<void> {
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
    this.#known = known;
    this.#oldServices = listAskedServices(stack, desired);
    const read = (waits: boolean): Promise<FirstAnswers> =>
      readFirstAnswers({ ctx: this.#isolated, desired }, this.#oldServices, { ...question, waits });
    // An application may listen before it has loaded, and its early errors would excuse those of the update.
    const early = owedMs > 0 ? await read(false) : null;
    const isLoaded = early !== null && this.#isLoaded(early, desired);
    if (early && !isLoaded) await ctx.deps.clock.sleep(owedMs, signal);
    this.#before = isLoaded ? early : await read(question.waits);
    this.#hasStarted = hasStarted;
    this.#oldErrors = await readLoggedErrors({ ctx: this.#isolated, desired }, stack, this.#oldServices, signal);
    this.gaps.push(...describeObstacles(this.#before));
    if (hasStarted) rememberAnswers(ctx.deps.state, name, this.#before);
  }

  /** Whether the answers are so good that waiting could not improve them. */
  #isLoaded({ answers, missingPorts, obstacles }: FirstAnswers, { services }: Desired): boolean {
    const working = answers.filter(({ answer }) => isWorking(answer));
    const expected = [...answers, ...this.#known];
    const isSettled = ({ name }: AskedService): boolean => {
      if (obstacles.has(name) || missingPorts.get(name)?.length) return false;
      if (expected.some(({ service }) => service === name)) return working.some(({ service }) => service === name);
      return working.length > 0 || services.some((service) => service.name === name && service.hasHealthcheck);
    };
    const isLost = ({ service, path, answer }: ServiceAnswer): boolean =>
      isWorking(answer) &&
      !working.some((one) => one.service === service && one.path === path && one.answer.port === answer.port);
    const hasError = answers.some(({ answer }) => isServerError(answer));
    return !hasError && !this.#known.some(isLost) && this.#oldServices.every(isSettled);
  }

  /** Compares the update with the good answers of earlier copies, wherever the old version gave none on this one. */
  preferEarlierCopies(): void {
    const first = this.#before;
    const isDown = ({ service }: ServiceAnswer): boolean =>
      !this.#hasStarted && !first.answers.some((one) => one.service === service);
    const ofOthers = this.#known.filter((known) => !isDown(known));
    this.#before = { ...first, answers: [...withKnownAnswers(first, ofOthers), ...this.#known.filter(isDown)] };
  }

  /**
   * Throws ANSWER_FAILED if a good answer has turned bad. The `bystanders` are asked last, because the first failure ends
   * the requests, and theirs may be excused.
   */
  async compare(updated: EvaluatedStack, bystanders: readonly string[]): Promise<void> {
    const services = listAskedServices(this.#planned.stack, updated.resolved.desired).map((service) => ({
      ...service,
      formerCandidates: (this.#oldServices.find(({ name }) => name === service.name) ?? this.#oldServices[0])
        ?.candidates,
    }));
    const last = services.filter(({ name }) => bystanders.includes(name));
    const first = services.filter((service) => !last.includes(service));
    for (const group of [first, last]) await this.#compareServices(updated, group);
    const copy = { ctx: this.#isolated, desired: updated.resolved.desired };
    const errors = await readLoggedErrors(copy, updated.stack, services, this.#options.signal);
    this.newErrors = listNewErrors(this.#oldErrors, errors);
  }

  /** Whether the update sends a service's users to new ports, and to none of those on which it has answered them. */
  #isRerouted({ name, routedPorts }: AskedService): boolean {
    const oldPorts = this.#oldServices.find((old) => old.name === name)?.routedPorts ?? [];
    const served = oldPorts.filter((port) =>
      this.#before.answers.some(({ service, answer }) => service === name && answer.port === port),
    );
    const hasLeft = served.length > 0 && !served.some((port) => routedPorts.includes(port));
    return hasLeft && routedPorts.some((port) => !oldPorts.includes(port));
  }

  async #compareServices(updated: EvaluatedStack, group: readonly AskedService[]): Promise<void> {
    const { stack, applied, resolved } = this.#planned;
    const { signal, note } = this.#options;
    const { answers, missingPorts, obstacles } = this.#before;
    const renames = findRenames(applied?.desired.services ?? [], resolved.desired.services);
    const before = answers.map((one) => ({ ...one, service: renames.get(one.service) ?? one.service }));
    const copy = { ctx: this.#isolated, desired: updated.resolved.desired };
    const hasAnswered = (name: string): boolean => before.some(({ service }) => service === name);
    // A service that ran without speaking HTTP has nothing to compare.
    const isMute = (name: string): boolean => this.#hasStarted && missingPorts.has(name) && !hasAnswered(name);
    const services = group.filter(({ name }) => !isMute(name) && !obstacles.has(name));
    const timeoutMs = stack.timeoutMs ?? this.#isolated.deps.settings.timeoutMs;
    const rerouted = services.filter((service) => this.#isRerouted(service));
    const later = await compareLaterAnswers(copy, services, { before, rerouted, timeoutMs, signal, note });
    this.answers = [...this.answers, ...later.answers];
    this.gaps.push(...describeObstacles(later));
    const fault = findAnswerFault(later.answers, rerouted);
    if (fault) throw await withServiceLog(copy, updated.stack, fault, signal);
    for (const [service, reason] of later.obstacles)
      if (hasAnswered(service))
        throw new Fault('ENGINE_REFUSED', `cannot ask service ${service} after the update: ${reason}`);
  }
}
