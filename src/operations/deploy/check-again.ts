// Repeats the start check after a long step of a deploy, so that a hold comes before any hook or container has begun.
import { createHoldFault } from '../../core/start-check/stake.ts';
import type { Step } from '../../engine/step.ts';
import { lookAgain } from '../start-check/look-again.ts';
import { isRestoring } from '../storage/review-deploy.ts';
import { type DeployRun, type DeployTarget, getEvaluation } from './deploy-run.ts';

export const checkAgainAfter = (run: DeployRun, step: Step<DeployTarget>): Step<DeployTarget> => ({
  ...step,
  async execute(ctx, target) {
    await step.execute(ctx, target);
    const planned = run.stacks.get(target.id);
    if (!planned || isRestoring(run.deps, planned)) return;
    const evaluated = await getEvaluation(run, { cache: ctx.cache, fresh: true }, target.id);
    const { stakes } = await lookAgain(run.ctx.forStack(evaluated.stack).deps, evaluated);
    const hold = createHoldFault(target.id, stakes);
    if (hold) throw hold;
  },
});
