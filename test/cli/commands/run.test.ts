// Tests the log output of `windlass run`.
import { expect, it } from 'vitest';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { windlass } from '../fake-terminal.ts';

it('the controller logs each hook action of a deploy', async () => {
  const sim = new SimEnvironment();
  try {
    sim.source.push({
      'stacks/shop/compose.yaml': 'services:\n  web:\n    image: windlass-test/busybox:1\n',
      'stacks/shop/stack.yaml':
        'apiVersion: windlass/v1\nkind: Stack\nhooks:\n  pre_install: [{ sleep: 1s }]\n  post_install: [{ sleep: 2s }]\n',
    });
    const stop = new AbortController();
    const run = windlass(sim, ['run'], { stop: stop.signal });
    const isDone = () => sim.deps.store.runs({ stack: 'shop', outcome: 'succeeded' }).length > 0;
    for (let tries = 0; tries < 600 && !isDone(); tries++) await sim.run(sim.clock.sleep(100));
    stop.abort();
    const { err } = await sim.run(run);
    expect(err).toMatch(/shop: 1 sleep 1s\n[\s\S]*shop: 1 sleep 1s: done\n[\s\S]*shop: 1 sleep 2s: done\n/);
    expect(err).not.toMatch(/converge|shop-web-1/);
  } finally {
    sim.dispose();
  }
});
