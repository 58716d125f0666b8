// The deploy step that generates the stack's missing secrets in the vault, and resolves the stack again with them.
import type { Step } from '../../../engine/step.ts';
import { attempts } from '../../../state/attempts.ts';
import { type DeployRun, type DeployTarget, getEvaluation, setEvaluation, toCheckResult } from '../deploy-run.ts';

export function mintSecrets(run: DeployRun): Step<DeployTarget> {
  const { store } = run.deps;
  const listUnminted = async (ctx: Parameters<typeof getEvaluation>[1], stack: string) =>
    (await getEvaluation(run, { cache: ctx.cache, fresh: false }, stack)).resolved.unminted;
  return {
    name: 'mint-secrets',
    title: 'generate secrets',
    touches: 'vault',
    deadlineMs: 2 * 60_000,
    applicable: async (ctx, { payload }) => (await listUnminted(ctx, payload.stack)).length > 0,
    async check(ctx, { payload }) {
      const unminted = await listUnminted(ctx, payload.stack);
      return toCheckResult(unminted.map(({ key, scopes }) => `generate ${key} of ${scopes[0] ?? 'fleet'}`));
    },
    async execute(ctx, { payload }) {
      const planned = await getEvaluation(run, { cache: ctx.cache, fresh: false }, payload.stack);
      const evaluated = await run.ctx.forStack(planned.stack).evaluator.mintSecrets(planned, ctx.signal);
      setEvaluation(run, ctx, evaluated);
      // The attempt was stored with the digest from before the secrets existed.
      attempts(store, payload.stack).retarget(evaluated.resolved.desired.digest);
    },
    verify: async (ctx, { payload }) => (await listUnminted(ctx, payload.stack)).length === 0,
  };
}
