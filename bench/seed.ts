// Records a fleet as deployed on a simulated engine.
import type { ObservedIndex } from '../src/core/diff/observed-index.ts';
import type { OperationContext } from '../src/operations/context.ts';
import { buildAppliedRecord } from '../src/operations/deploy/steps/record.ts';

const SEED_BATCH = 16;

/** Creates the containers and the records of a deployed fleet. Deploying 1,000 stacks would take several minutes. */
export async function seedFleet(ctx: OperationContext): Promise<readonly string[]> {
  const { deps } = ctx;
  const never = new AbortController().signal;
  const snapshot = await ctx.reader.read(await deps.source.fetch());
  const declared = [...snapshot.fleet.stacks.keys()];
  const evaluate = async (stacks: readonly string[], index: ObservedIndex) =>
    (await ctx.revisions.evaluate(stacks, snapshot, index)).filter((stack) => stack.kind === 'evaluated');
  const emptyEngine = await ctx.observer.observe('all');
  // Only a few resolved models stay in memory, so each batch is started before the next is resolved.
  for (let start = 0; start < declared.length; start += SEED_BATCH)
    for (const { resolved } of await evaluate(declared.slice(start, start + SEED_BATCH), emptyEngine)) {
      const { project, projectDir, services } = resolved.desired;
      await deps.engine.up({
        project,
        projectDir,
        model: await resolved.model(never),
        services: services.map(({ name }) => name),
        forceRecreate: false,
        noRecreate: true,
        signal: never,
      });
    }
  for (const stack of await evaluate(declared, await ctx.observer.observe('all')))
    deps.store.putApplied(buildAppliedRecord(ctx, stack, stack.health.roles));
  return declared;
}
