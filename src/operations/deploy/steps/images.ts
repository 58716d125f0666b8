// The deploy steps that pull and build all required images before any container is changed.

import type { RequiredImages } from '../../../core/images/required-images.ts';
import { planKey } from '../../../engine/cache.ts';
import type { Step, StepContext } from '../../../engine/step.ts';
import { recordBuiltImages } from '../../images/built-images.ts';
import { recordPulledImages } from '../../images/pulled-images.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { type DeployRun, type DeployTarget, getEvaluation } from '../deploy-run.ts';

const DEADLINE_MS = 30 * 60_000;

const pulledKey = planKey<ReadonlySet<string>>('pulled images');

async function checkImages(
  run: DeployRun,
  ctx: StepContext,
  stack: string,
): Promise<{ evaluated: EvaluatedStack; needs: RequiredImages }> {
  const evaluated = await getEvaluation(run, ctx, stack);
  const index = ctx.fresh ? await run.ctx.forStack(evaluated.stack).observer.observe('known') : evaluated.index;
  return {
    evaluated,
    needs: run.ctx
      .runtimeFor(evaluated.stack)
      .listRequiredImages({ ...evaluated, index }, ctx.cache.get(pulledKey.at(stack)) ?? new Set()),
  };
}

const toCheckResult = (actions: readonly string[]) => ({
  satisfied: actions.length === 0,
  ...(actions.length > 0 ? { note: actions.join('\n') } : {}),
});

/**
 * Runs before the files are written, because pulls are slow and often fail, and running containers see mounted files
 * immediately.
 */
export function pullImages(run: DeployRun): Step<DeployTarget> {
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
      const release = await run.worker?.acquire(ctx.signal);
      try {
        for (const [image, platform] of needs.pull) {
          ctx.note(`pulling ${image}`);
          await deps.engine.pull(image, ctx.signal, platform, (line) => ctx.note(line));
        }
        if (evaluated.stack.imageSchedule)
          await recordPulledImages(deps, payload.stack, [...needs.pull.keys()], ctx.signal);
        ctx.cache.set(pulledKey.at(payload.stack), new Set(needs.pull.keys()));
      } finally {
        release?.();
      }
    },
  };
}

export function buildImages(run: DeployRun): Step<DeployTarget> {
  return {
    name: 'build-images',
    title: 'build images',
    touches: 'runtime',
    deadlineMs: DEADLINE_MS,
    applicable: () => true,
    async check(ctx, { payload }) {
      const { needs } = await checkImages(run, ctx, payload.stack);
      return toCheckResult(needs.build.map((service) => `build ${service.image}`));
    },
    async execute(ctx, { payload }) {
      const { evaluated, needs } = await checkImages(run, ctx, payload.stack);
      const { desired } = evaluated.resolved;
      const { engine } = run.ctx.forStack(evaluated.stack).node;
      const release = await run.worker?.acquire(ctx.signal);
      try {
        ctx.note(`building ${needs.build.map(({ image }) => image).join(', ')}`);
        await engine.build({
          project: desired.project,
          projectDir: desired.projectDir,
          model: await (evaluated.resolved.unpinned ?? evaluated.resolved).model(ctx.signal),
          services: needs.build.map((service) => service.name),
          signal: ctx.signal,
          note: (line) => ctx.note(line),
        });
        const index = await run.ctx.forStack(evaluated.stack).observer.observe('known');
        recordBuiltImages(
          run.deps,
          payload.stack,
          needs.build.map(({ image }) => image),
          index,
        );
      } finally {
        release?.();
      }
    },
  };
}
