// Repeats the start check after a long step of a deploy, so that a hold comes before any hook or container has begun.
import { createHoldFault } from '../../core/start-check/stake.ts';
import type { StepContext } from '../../engine/step.ts';
import { lookAgain } from '../start-check/look-again.ts';
import { isRestoring } from '../storage/review-deploy.ts';
import { type DeployRun, getEvaluation } from './deploy-run.ts';

export async function checkStartAgain(run: DeployRun, ctx: StepContext, stack: string): Promise<void> {
  const planned = run.stacks.get(stack);
  if (!planned || isRestoring(run.deps, planned)) return;
  const evaluated = await getEvaluation(run, { cache: ctx.cache, fresh: true }, stack);
  const { stakes } = await lookAgain(run.ctx.forStack(evaluated.stack).deps, evaluated);
  const hold = createHoldFault(stack, stakes);
  if (hold) throw hold;
}
