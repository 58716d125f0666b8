// Asks the live stack before and after an update that has a gate. It is asked only on the ports that spoke HTTP in the
// rehearsal's copy, because other servers log or ban such a client.

import { isServerError, listSide } from '../../../core/ask/compare.ts';
import { type ComparedAnswer, describeAnswer } from '../../../core/ask/evidence.ts';
import { findPublicHosts, listAskedServices } from '../../../core/ask/settings.ts';
import { Fault } from '../../../core/fault.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { planKey } from '../../../engine/cache.ts';
import type { Step, StepContext } from '../../../engine/step.ts';
import { attempts } from '../../../state/attempts.ts';
import { describeObstacles, findLiveStack } from '../../ask/first-answers.ts';
import { rememberMoves } from '../../ask/known-answers.ts';
import { compareLaterAnswers, findAnswerFault, selectAnswers } from '../../ask/later-answers.ts';
import { withClient } from '../../ask/service-client.ts';
import { withServiceLog } from '../../ask/service-log.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { type DeployRun, type DeployTarget, getEvaluation } from '../deploy-run.ts';

/** The old version may hang, and must not keep its fix waiting. */
const OLD_PAGE_TIMEOUT_MS = 10_000;

const askedKey = planKey<true>('asked');

const listServices = async ({ stack, resolved }: EvaluatedStack, desired: Desired) =>
  listAskedServices(stack, desired, findPublicHosts(await resolved.project()));

/**
 * Stores the old version's answers in the attempt. A deploy calls this after its rehearsal, and before its backup and
 * its hooks can stop a service. `rehearsed` are the answers of the copy.
 */
export async function askBeforeUpdate(
  run: DeployRun,
  evaluated: EvaluatedStack,
  rehearsed: readonly ComparedAnswer[],
  { signal, note }: { readonly signal: AbortSignal; readonly note: (line: string) => void },
): Promise<void> {
  const { store, state } = run.deps;
  const live = findLiveStack(run.ctx, evaluated.name);
  // An update that did not come up on the copy needs the question most. Earlier copies then show the ports.
  const assumed = (state.stack.answers.get(evaluated.name) ?? []).filter(
    ({ service }) => !rehearsed.some((one) => one.service === service),
  );
  if (!live || !evaluated.applied || rehearsed.length + assumed.length === 0) return;
  // After a failed attempt, the live stack may run a broken version, whose answers would excuse the same fault again.
  let before = store.attempt(evaluated.name)?.answers?.before;
  if (!before) {
    const ofOldCopy = [...listSide(rehearsed, 'before'), ...assumed];
    const asking = (await listServices(evaluated, evaluated.applied.desired)).map((service) => {
      const ports = selectAnswers(ofOldCopy, service).map(({ answer }) => answer);
      return withClient(live, service, signal, (client) => client.ask(ports, OLD_PAGE_TIMEOUT_MS)).catch(
        (error: unknown) => {
          if (!(error instanceof Fault) || signal.aborted) throw error;
          note(`warning: service ${service.name} was not asked for a page: ${run.deps.redact(error.message)}`);
          return [];
        },
      );
    });
    before = (await Promise.all(asking)).flat();
  }
  // If the update went on although its copy did not answer, the old version's port is the one to ask.
  const ofCopy = listSide(
    rehearsed.map((one) => ({ ...one, after: one.after ?? one.before })),
    'after',
  ).concat(assumed);
  const untried = [...new Set(assumed.map(({ service }) => service))];
  attempts(store, evaluated.name).recordAnswers({ before, ofCopy, untried });
}

function storeFailure({ deps: { store } }: DeployRun, stack: string, answers: readonly ComparedAnswer[]): void {
  const failure = answers
    .filter(({ verdict }) => verdict === 'failed')
    .map(describeAnswer)
    .join('; ');
  attempts(store, stack).recordBadAnswers(failure);
}

/** The step that asks the new version. It follows the post hooks, which may migrate or end a maintenance mode. */
export function askAfterUpdate(run: DeployRun, getTimeout: (stack: string) => number): Step<DeployTarget> {
  const loadQuestion = async ({ cache }: StepContext, stack: string) => {
    const evaluated = await getEvaluation(run, { cache, fresh: false }, stack);
    const stored = evaluated.safeguards && run.deps.store.attempt(stack)?.answers;
    const { before = [], ofCopy = [], untried = [] } = stored || {};
    const comparable = before.filter(
      ({ service, answer }) => !isServerError(answer) && ofCopy.some((one) => one.service === service),
    );
    return { evaluated, before: comparable, ofCopy, untried };
  };
  return {
    name: 'ask',
    title: 'ask the application',
    touches: 'nothing',
    applicable: async (ctx, { payload }) => (await loadQuestion(ctx, payload.stack)).before.length > 0,
    check: (ctx, { payload }) => ctx.cache.get(askedKey.at(payload.stack)) === true,
    async execute(ctx, { payload }) {
      run.scheduler.releaseWorker(payload.stack);
      const { evaluated, before, ofCopy, untried } = await loadQuestion(ctx, payload.stack);
      const live = { ctx: run.ctx.forStack(evaluated.stack), desired: evaluated.resolved.desired };
      const services = (await listServices(evaluated, live.desired)).filter(
        (service) => selectAnswers(before, service).length > 0 && selectAnswers(ofCopy, service).length > 0,
      );
      const { note } = ctx;
      const question = { before, ofCopy, untried, timeoutMs: getTimeout(payload.stack), signal: ctx.signal, note };
      const later = await compareLaterAnswers(live, services, question);
      const fault = findAnswerFault(later.answers);
      if (fault) {
        storeFailure(run, payload.stack, later.answers);
        throw await withServiceLog(live, evaluated.stack, fault, ctx.signal);
      }
      rememberMoves(run.deps.state, payload.stack, listSide(later.answers, 'after'), ofCopy);
      for (const gap of describeObstacles(later)) note(`warning: ${gap}`);
      for (const answer of later.answers) note(describeAnswer(answer));
      ctx.cache.set(askedKey.at(payload.stack), true);
    },
  };
}
