// A failure on a node counts as an interruption only if the node is unreachable, or was so a moment ago.
import { afterEach, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { findInterruption } from '../../../src/operations/runtime/node-outage.ts';
import type { NodeConnection } from '../../../src/ports/node-connection.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

let sim: SimEnvironment;
afterEach(() => sim.dispose());

it.each([
  { isReachable: true, downMsAgo: 600_000, expected: undefined },
  { isReachable: true, downMsAgo: 1_000, expected: 'ENGINE_UNREACHABLE' },
  { isReachable: false, downMsAgo: 600_000, expected: 'ENGINE_UNREACHABLE' },
])('classifies a failed hook: %j', async ({ isReachable, downMsAgo, expected }) => {
  sim = new SimEnvironment();
  sim.addNode('attic').setReachable(isReachable);
  const connection = { wasDownWithin: (ms: number) => downMsAgo < ms } as NodeConnection;
  const ctx = new OperationContext({ ...sim.deps, nodeConnections: new Map([['attic', connection]]) });
  const fault = new Fault('HOOK_FAILED', 'the job failed');
  const interruption = await sim.run(findInterruption(ctx, ['shop@attic'], fault, new AbortController().signal));
  expect(interruption?.code).toBe(expected);
});
