// A commit that changes only another stack never alters a stack's hold, blame or outcome.
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { findLastChange } from '../../src/operations/source/last-change.ts';
import { compose, READY } from '../controller/node-fleet.ts';
import {
  CRASH,
  env,
  type Files,
  ReleaseFleet,
  ROLLED_BACK,
  STAGING,
  sharedCompose,
} from '../controller/release-fleet.ts';
import { bySuite } from '../sweep.ts';

const EDITS: Readonly<Record<string, (value: number) => Files>> = {
  'env file': (release) => ({ 'shop/staging.env': env({ release }) }),
  'service in the shared file': (debug) => ({ 'shop/compose.yaml': sharedCompose({ debug }) }),
  declaration: (value) => ({ 'stacks/staging.yaml': `${STAGING}vars: { DB: ${value} }\n` }),
  'file in the shared folder': (value) => ({ 'shop/staging.md': String(value) }),
  'variable of the fleet': (value) => ({
    'fleet.yaml': `apiVersion: windlass/v1\nkind: Fleet\nvars: { THEME: ${value} }\n`,
    'blog/compose.yaml': `${compose()}    environment: { THEME: "\${THEME}" }\n`,
  }),
};

const steps = fc.array(fc.record({ edit: fc.constantFrom(...Object.keys(EDITS)), restarts: fc.boolean() }), {
  minLength: 3,
  maxLength: 4,
});

it.each([
  ['deployed', READY, 1],
  ['restored', 'False Held', 2],
  ['rolled back automatically', ROLLED_BACK, 3],
  ['rolled back by hand', ROLLED_BACK, 4],
] as const)('leaves a stack alone that is %s', { tags: 'release-too', timeout: 120_000 }, (situation, state, seed) =>
  fc.assert(
    fc.property(steps, async (history) => {
      const fleet = await ReleaseFleet.install();
      const { sim } = fleet;
      const crashes = situation === 'rolled back automatically';
      const values = crashes ? { command: CRASH } : { release: 2 };
      const release = fleet.propose({ 'shop/prod.env': env(values) });
      const released = await fleet.release(values, crashes ? ROLLED_BACK : READY);
      if (situation === 'restored') await fleet.holdAsRestored();
      if (situation === 'rolled back by hand') await fleet.rollBack();
      const observe = async () => ({
        holds: sim.deps.store.holds('shop'),
        rollback: sim.deps.state.stack.rollbacks.get('shop'),
        containers: sim.world.containersOf('shop').map(({ id }) => id),
        outcome: await fleet.report(release, released),
      });
      const before = await observe();

      for (const [index, { edit, restarts }] of history.entries()) {
        const files = EDITS[edit]!(index + 10);
        const pull = fleet.propose(files);
        const plan = await fleet.report(pull);
        expect(plan?.state).toBe('success');
        expect(plan?.description).not.toContain('risk');
        if (restarts) await fleet.stop();
        const commit = fleet.push(files);
        if (restarts) await fleet.restart();
        await fleet.until({ shop: state, staging: READY });

        expect(await observe()).toEqual(before);
        const declared = (await sim.ctx.reader.read(commit)).fleet;
        expect((await findLastChange(sim.ctx, declared, 'shop', commit))?.id).toBe(released);
        expect((await fleet.report(pull, commit))?.markdown ?? '').not.toContain('shop');
      }
      await fleet.release({ release: 3 }, READY);
      await fleet.stop();
    }),
    { seed, numRuns: bySuite({ ci: 1, release: 10 }), endOnFailure: true },
  ),
);
