// Tests the check that a request gets before it is signed, on the simulator.
import { expect, it, vi } from 'vitest';
import { checkRequest } from '../../../src/app/requests/check.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { archiveOf, deployShop } from '../../operations/restore/clone-fixture.ts';
import { QUIET_CALL } from '../quiet-call.ts';

it('passes a request that can run without reading its archive, and names what keeps another from running', async () => {
  const world = await deployShop();
  const archive = await archiveOf(world);
  const check = (fields: object) =>
    world.sim
      .run(
        checkRequest(world.ctx, { request: { stack: 'shop', archive, ...fields } as Request, plans: true }, QUIET_CALL),
      )
      .then(({ obstacle }) => obstacle);
  const verify = vi.spyOn(world.ctx.deps.archives!.store, 'verify');
  expect(await check({ kind: 'Restore' })).toBeNull();
  expect(verify).not.toHaveBeenCalled();
  expect(await check({ kind: 'Restore', stack: 'blog' })).toMatchObject({ isCertain: true });
  expect(await check({ kind: 'Clone', node: 'attic', target: 'shop' })).not.toBeNull();
});
