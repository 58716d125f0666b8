// Accepts rewritten or partly unsigned history.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import { acceptRevision } from '../../operations/source/accept-revision.ts';
import { notifyController } from '../system/controller-link.ts';

export interface AcceptResult {
  readonly accepted: string;
}

/** Accepts a tip that does not descend from the last accepted commit. */
export async function acceptTip(
  ctx: OperationContext,
  { tip: expectedTip }: { readonly tip: string },
): Promise<AcceptResult> {
  const { source } = ctx.deps;
  const tip = await source.fetch();
  if (!tip.startsWith(expectedTip))
    throw new Fault('PLAN_STALE', `${source.spec.ref} is at ${tip}, not at ${expectedTip}`);
  await verifyTip(ctx, tip);
  await acceptRevision(ctx.deps, tip, { rewritten: true });
  await notifyController(ctx, '', true);
  return { accepted: tip };
}

/** If signatures are required, the operator may accept a rewritten history only if its tip is signed. */
async function verifyTip(ctx: OperationContext, tip: string): Promise<void> {
  const { trust } = ctx.deps;
  if (!trust || trust.deploy === 'none') return;
  const { verifyDeploy } = await import('../../operations/trust/verify-deploy.ts');
  await verifyDeploy({ ...ctx.deps, trust: { ...trust, deploy: 'head' } }, await ctx.reader.read(tip), null, {
    isReviewed: true,
  });
}
