// Shows and cancels running work through the API and with `--server`.
import { expect, it } from 'vitest';
import { backup } from '../../../src/operations/backup/backup.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { OPERATOR_TOKEN } from '../test-server.ts';
import { serveFleet } from './served-fleet.ts';

it('shows a running backup, cancels it, and records who asked', async () => {
  const { sim, archives, server, get, listActions } = await serveFleet();
  const reading = Promise.withResolvers<void>();
  archives.during = async () => {
    reading.resolve();
    while (sim.deps.state.activity.cancellations.list().length === 0) await sim.clock.sleep(1_000);
    await sim.clock.sleep(1_000);
  };
  const backingUp = backup(sim.ctx, 'shop', QUIET_CALL).catch((error: unknown) => error);
  await sim.run(reading.promise);
  expect((await get('/stacks/shop')).body.activities).toMatchObject([{ kind: 'backup', isCancellable: true }]);

  const env = { WINDLASS_SERVER: server.url, WINDLASS_API_TOKEN: OPERATOR_TOKEN };
  const { code, out } = await sim.run(windlass(null, ['stack', 'cancel', 'shop', '-o', 'json'], { env }));
  expect(code).toBe(0);
  expect(JSON.parse(out).cancelled).toMatchObject([{ kind: 'backup' }]);
  expect(await backingUp).toMatchObject({ code: 'CANCELLED', message: expect.stringContaining('api:operator') });
  expect(listActions()).toMatchObject([{ reason: 'ActionRequested' }]);
});
