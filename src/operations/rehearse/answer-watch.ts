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
import type { AskedStack } from '../ask/service-client.ts';
import { listNewErrors, readLoggedErrors, withServiceLog } from '../ask/service-log.ts';
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { CopyOptions } from '../restore/drill/copies.ts';
import type { ReadinessWatch } from '../restore/drill/readiness.ts';
import type { FailedUpdate } from './failed-migration.ts';

type Answers = readonly ServiceAnswer[];
type OldVersion = Awaited<ReturnType<typeof askOldVersion>>;

/** The settings of `planned` apply to both versions. The good answers of earlier copies stand in for a distrusted one. */
export async function askOldVersion(
  { ctx, readiness, signal, note }: CopyOptions & { ctx: OperationContext; readiness: ReadinessWatch },
  { name, stack, health }: EvaluatedStack,
  copy: AskedStack & { readonly desired: Desired },
  { hasStarted, isDistrusted }: { readonly hasStarted: boolean; readonly isDistrusted: boolean },
) {
  const { state, clock, settings } = ctx.deps;
  const known = state.stack.answers.get(name) ?? [];
  const services = listAskedServices(stack, copy.desired);
  const read = (waits: boolean): Promise<FirstAnswers> =>
    readFirstAnswers(copy, services, { live: findLiveStack(ctx, name), known, waits, signal, note });
  // An application may listen before it has loaded, and its early errors would excuse those of the update.
  const early = readiness.hasCutShort ? await read(false) : null;
  const isReady = early !== null && isLoaded(early, known, services, copy.desired);
  if (early && !isReady) await clock.sleep(settings.settleMs, signal);
  const first = isReady ? early : await read(hasStarted && health.state !== 'failed');
  const errors = await readLoggedErrors(copy, stack, services, signal);
  if (hasStarted) rememberAnswers(state, name, first);
  const works = (service: string): boolean =>
    first.answers.some((one) => one.service === service && isWorking(one.answer)) ||
    copy.desired.services.some((one) => one.name === service && one.hasHealthcheck);
  const hasWorked = new Map(services.map((one) => [one.name, hasStarted && works(one.name)]));
  const down = known.filter(({ service }) => !hasStarted && !first.answers.some((one) => one.service === service));
  const ofOthers = known.filter((one) => !down.includes(one));
  const answers = isDistrusted ? [...withKnownAnswers(first, ofOthers), ...down] : first.answers;
  return { ...first, answers, services, errors, hasStarted, hasWorked };
}

/** Whether the answers are so good that waiting could not improve them. */
function isLoaded(first: FirstAnswers, known: Answers, asked: readonly AskedService[], { services }: Desired): boolean {
  const { answers, missingPorts, obstacles } = first;
  const working = answers.filter(({ answer }) => isWorking(answer));
  const expected = [...answers, ...known];
  const isSettled = ({ name }: AskedService): boolean => {
    if (obstacles.has(name) || missingPorts.get(name)?.length) return false;
    if (expected.some(({ service }) => service === name)) return working.some(({ service }) => service === name);
    return working.length > 0 || services.some((service) => service.name === name && service.hasHealthcheck);
  };
  const isLost = ({ service, path, answer }: ServiceAnswer): boolean =>
    isWorking(answer) &&
    !working.some((one) => one.service === service && one.path === path && one.answer.port === answer.port);
  const hasError = answers.some(({ answer }) => isServerError(answer) || answer.isStartNotice);
  return !hasError && !known.some(isLost) && asked.every(isSettled);
}

/** The `bystanders` are asked last, because the first failure ends the requests, and theirs may be excused. */
export async function askNewVersion(
  { signal, note, waitedMs }: CopyOptions & { readonly waitedMs: number },
  { planned: { stack, applied, resolved }, copy: updated }: FailedUpdate,
  ctx: OperationContext,
  old: OldVersion,
  bystanders: readonly string[] = [],
) {
  const copy = { ctx, desired: updated.resolved.desired };
  const services = listAskedServices(stack, copy.desired).map((service) => ({
    ...service,
    formerCandidates: (old.services.find(({ name }) => name === service.name) ?? old.services[0])?.candidates,
  }));
  const renames = findRenames(applied?.desired.services ?? [], resolved.desired.services);
  const before = old.answers.map((one) => ({ ...one, service: renames.get(one.service) ?? one.service }));
  const hasAnswered = (name: string): boolean => before.some(({ service }) => service === name);
  // A service that ran without speaking HTTP has nothing to compare.
  const isMute = (name: string): boolean => old.hasStarted && old.missingPorts.has(name) && !hasAnswered(name);
  const asked = services.filter(({ name }) => !isMute(name) && !old.obstacles.has(name));
  const rerouted = asked.filter((service) => isRerouted(old, service));
  const timeoutMs = Math.max(0, (stack.timeoutMs ?? ctx.deps.settings.timeoutMs) - waitedMs + (waitedMs % 1_000));
  const question = { before, rerouted, timeoutMs, sinceMs: ctx.deps.clock.nowMs(), signal, note };
  const [answers, gaps]: [ComparedAnswer[], string[]] = [[], []];
  for (const isBystander of [false, true]) {
    const group = asked.filter(({ name }) => bystanders.includes(name) === isBystander);
    const later = await compareLaterAnswers(copy, group, question);
    answers.push(...later.answers);
    gaps.push(...describeObstacles(later));
    const fault = findAnswerFault(later.answers, rerouted);
    if (fault) return { answers, gaps, newErrors: [], fault: await withServiceLog(copy, updated.stack, fault, signal) };
    for (const [name, reason] of later.obstacles)
      if (hasAnswered(name))
        throw new Fault('ENGINE_REFUSED', `cannot ask service ${name} after the update: ${reason}`);
  }
  const newErrors = listNewErrors(old.errors, await readLoggedErrors(copy, updated.stack, services, signal));
  return { answers, gaps, newErrors, fault: null };
}

/** Whether the update sends a service's users to new ports, and to none of those on which it has answered them. */
function isRerouted({ services, answers }: OldVersion, { name, routedPorts }: AskedService): boolean {
  const oldPorts = services.find((old) => old.name === name)?.routedPorts ?? [];
  const served = oldPorts.filter((port) => answers.some((one) => one.service === name && one.answer.port === port));
  const hasLeft = served.length > 0 && !served.some((port) => routedPorts.includes(port));
  return hasLeft && routedPorts.some((port) => !oldPorts.includes(port));
}
