// The deploy steps that pull and build all required images before any container is changed.

import { findObservedImage } from '../../../core/diff/observed-index.ts';
import { Fault } from '../../../core/fault.ts';
import { formatLostImageHelp, type RequiredImages } from '../../../core/images/required-images.ts';
import { planKey } from '../../../engine/cache.ts';
import type { Step, StepContext } from '../../../engine/step.ts';
import { attempts } from '../../../state/attempts.ts';
import { determineDeployOperation } from '../../hooks/due-phases.ts';
import { buildServices } from '../../images/build-services.ts';
import { pullImage } from '../../images/fetched-images.ts';
import { recordPulledImages } from '../../images/pulled-images.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { buildAndCompare, listForeignBuilds } from '../../takeover/compare-images.ts';
import { type DeployRun, type DeployTarget, getEvaluation, setEvaluation, toCheckResult } from '../deploy-run.ts';
import type { AcquireWorker } from '../report-steps.ts';
import { keepUnchangedBuilds, readRunningBuilds } from '../unchanged-builds.ts';

const DEADLINE_MS = 30 * 60_000;

const pulledKey = planKey<ReadonlySet<string>>('pulled images');

async function checkImages(
  run: DeployRun,
  ctx: StepContext,
  stack: string,
): Promise<{ evaluated: EvaluatedStack; needs: RequiredImages }> {
  const evaluated = await getEvaluation(run, ctx, stack);
  const pulled = ctx.cache.get(pulledKey.at(stack)) ?? new Set();
  return { evaluated, needs: run.ctx.runtimeFor(evaluated.stack).listRequiredImages(evaluated, pulled) };
}

/** If the deployed image cannot be pulled again, another image that has its tag on the engine is a way out. */
function addLostImageHelp(error: unknown, { applied, index }: EvaluatedStack, image: string): unknown {
  const pin = Object.values(applied?.images ?? {}).find(({ digest }) => digest === image);
  const isPullFault = error instanceof Fault && ['IMAGE_MISSING', 'IMAGE_PULL_FAILED'].includes(error.code);
  if (!isPullFault || !pin || !findObservedImage(index, pin.reference)) return error;
  const help = `if the registry no longer has that image, ${formatLostImageHelp(pin.reference)}`;
  return new Fault(error.code, `${error.message}; ${help}`, { data: error.data, cause: error });
}

/**
 * The step that pulls images. It runs before the project files are written, because pulls are slow and often fail, and
 * running containers see mounted files immediately.
 */
export function pullImages(run: DeployRun, acquireWorker: AcquireWorker): Step<DeployTarget> {
  return {
    name: 'pull-images',
    title: 'pull images',
    touches: 'runtime',
    deadlineMs: DEADLINE_MS,
    applicable: () => true,
    async check(ctx, { payload }) {
      const { needs } = await checkImages(run, ctx, payload.stack);
      return toCheckResult([...needs.pull.keys()].map((image) => `pull ${image}`));
    },
    async execute(ctx, { payload }) {
      const { evaluated, needs } = await checkImages(run, ctx, payload.stack);
      const { deps } = run.ctx.forStack(evaluated.stack);
      const release = await acquireWorker(ctx.signal, payload.stack);
      try {
        for (const [image, platform] of needs.pull) {
          ctx.note(`pulling ${image}`);
          await pullImage(deps, image, ctx.signal, { platform, note: ctx.note }).catch((error: unknown) => {
            throw addLostImageHelp(error, evaluated, image);
          });
        }
        if (evaluated.stack.imageSchedule)
          await recordPulledImages(deps, payload.stack, [...needs.pull.keys()], ctx.signal);
        ctx.cache.set(pulledKey.at(payload.stack), new Set(needs.pull.keys()));
      } finally {
        release();
      }
    },
  };
}

export function buildImages(run: DeployRun, acquireWorker: AcquireWorker): Step<DeployTarget> {
  const cleared = new Set([...run.stacks.values()].flatMap(({ name, acceptsLoss }) => (acceptsLoss ? name : [])));
  /**
   * Whether a takeover must compare its builds with the running images. It must until it has changed a container, even
   * if an interrupted run has already made the builds.
   */
  const needsComparison = (evaluated: EvaluatedStack): boolean =>
    !cleared.has(evaluated.name) &&
    !evaluated.attempt?.touched &&
    evaluated.attempt?.operation !== 'restore' &&
    listForeignBuilds(evaluated).length > 0;
  return {
    name: 'build-images',
    title: 'build images',
    touches: 'runtime',
    deadlineMs: DEADLINE_MS,
    applicable: () => true,
    async check(ctx, { payload }) {
      const { evaluated, needs } = await checkImages(run, ctx, payload.stack);
      const builds = needs.build.map((service) => `build ${service.image}`);
      return toCheckResult(needsComparison(evaluated) ? [...builds, 'compare with the running images'] : builds);
    },
    async execute(ctx, { payload }) {
      const { evaluated, needs } = await checkImages(run, ctx, payload.stack);
      const stackCtx = run.ctx.forStack(evaluated.stack);
      const build = async ({ stack, resolved }: EvaluatedStack, services: RequiredImages['build']): Promise<void> => {
        const model = await (resolved.unpinned ?? resolved).model(ctx.signal);
        await buildServices(stackCtx, { stack, desired: resolved.desired, model }, services, ctx);
      };
      const release = await acquireWorker(ctx.signal, payload.stack);
      try {
        const before = await readRunningBuilds(stackCtx, evaluated, needs.build, ctx.signal);
        const buildAll = (): Promise<void> => build(evaluated, needs.build);
        await (needsComparison(evaluated)
          ? buildAndCompare(stackCtx.deps, evaluated, buildAll, ctx.signal)
          : buildAll());
        cleared.add(payload.stack);
        const kept = await keepUnchangedBuilds(stackCtx, payload.stack, before, ctx.signal);
        if (kept.length === 0) return;
        ctx.note(`keeping ${kept.join(', ')}: the new build is identical`);
        const reduced = await stackCtx.evaluator.keepBuilds(evaluated, kept, ctx.signal);
        reduceDeploy(run, ctx, reduced);
        // An unchanged build keeps its earlier image. If the engine has deleted that image and a new container needs
        // it, it is built once more.
        const { build: lost } = run.ctx.runtimeFor(reduced.stack).listRequiredImages(reduced, new Set());
        if (lost.length > 0) await build(reduced, lost);
      } finally {
        release();
      }
    },
  };
}

/**
 * Updates the stored attempt after unchanged builds have removed some of the planned changes. If no change is left, the
 * deploy is no update and runs no hooks.
 */
function reduceDeploy(run: DeployRun, ctx: StepContext, evaluated: EvaluatedStack): void {
  const { store } = run.deps;
  setEvaluation(run, ctx, evaluated);
  const attempt = store.attempt(evaluated.name);
  const operation = attempt?.operation === 'update' ? determineDeployOperation(evaluated, attempt) : undefined;
  attempts(store, evaluated.name).retarget(evaluated.resolved.desired.digest, operation);
}
