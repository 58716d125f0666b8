// The orders of a deploy's writes and engine calls that make it safe to crash between any two of them.

import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import type { Attempt } from '../../../src/core/state/applied.ts';
import { stopUntilReplaced } from '../../../src/operations/hooks/stopped-services.ts';
import type { EvaluatedStack } from '../../../src/operations/resolve/evaluated-stack.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { apply, CRASHES, DATA, oneShot, type Release, render, server, waitsFor } from './migration-fixture.ts';

/** A write or an engine call, with what a crash just before it would leave behind. */
interface Moment {
  readonly call: string;
  readonly attempt: Attempt | null;
  readonly hookRuns: number;
}

const HOOKS = { pre_update: [{ scale: { app: 0 } }, { job: 'migrate' }] };
const plain = (version: number, more: object = {}): Release => ({ services: { app: server(version, more) } });
const hooked = (version: number): Release => ({ ...plain(version), hooks: HOOKS });

let world: RestoreWorld;
let moments: Moment[];
beforeEach(() => {
  world = new RestoreWorld();
  moments = [];
});
afterEach(() => world.dispose());

const readAttempt = () => world.sim.deps.store.attempt('shop');
const readRun = () => world.sim.deps.store.runs({ stack: 'shop', limit: 1 })[0];

/** Installs `first`, and records the moments of the update to `second`. */
async function update(first: Release, second: Release, code?: string): Promise<void> {
  const { sim, process } = world;
  await apply(sim, first);
  const record = (call: string) =>
    void moments.push({ call, attempt: readAttempt(), hookRuns: sim.deps.state.hookJournal.all().length });
  process.onMutation = record;
  const recordCall = sim.world.recordCall.bind(sim.world);
  sim.world.recordCall = (method, ...rest) => {
    if (method === 'logs') record('runtime.logs');
    return recordCall(method, ...rest);
  };
  await apply(sim, second, code);
}

const findFirst = (call: string) => moments.find((moment) => moment.call === call);
const listCalls = (...calls: string[]) => moments.map(({ call }) => call).filter((call) => calls.includes(call));

describe('a deploy', () => {
  it('stores the attempt, then the run, and only then changes a container', async () => {
    await update(plain(1), plain(2));
    const calls = ['store.putAttempt', 'store.putRun', 'runtime.up'];
    expect([...new Set(listCalls(...calls))]).toEqual(calls);
  });

  it('owes the post phases before a pre hook begins', async () => {
    await update(hooked(1), hooked(2));
    expect(moments.find(({ hookRuns }) => hookRuns > 0)?.attempt?.owedPhases).toContain('post_update');
  });

  it('completes a phase, and records the services that it has stopped, before its hook run is cleared', async () => {
    await update(hooked(1), hooked(2));
    const clearing = moments.findLast(({ hookRuns }) => hookRuns > 0);
    expect(clearing?.attempt?.completedPhases).toContain('pre_update');
    expect(clearing?.attempt?.stopped).toEqual({ app: 1 });
  });

  it('marks the attempt as touched before it changes a container', async () => {
    await update(plain(1), plain(2));
    expect(findFirst('runtime.up')?.attempt?.touched).toBe(true);
  });

  it('records a service as stopped before it stops it for a one-shot', async () => {
    const release = (version: number): Release => ({
      services: { app: server(version, { ...DATA, ...waitsFor('seed') }), seed: oneShot(version, 'true', DATA) },
    });
    await update(release(1), release(2));
    expect(findFirst('runtime.stop')?.attempt?.stopped).toEqual({ app: 1 });
  });

  it('records a service as stopped before it stops it to compare its data', async () => {
    const { sim, ctx } = world;
    await update(plain(1), { ...hooked(2), jobs: { migrate: { script: 'exit 1' } } }, 'HOOK_FAILED');
    const [planned] = await sim.evaluate();
    moments = [];
    await sim.run(stopUntilReplaced(ctx, planned as EvaluatedStack, ['app'], never));
    expect(listCalls('store.putAttempt', 'runtime.stop')).toEqual(['store.putAttempt', 'runtime.stop']);
  });

  it('stores the applied record before it deletes the attempt', async () => {
    await update(plain(1), plain(2));
    const calls = ['store.putApplied', 'store.deleteAttempt'];
    expect(listCalls(...calls)).toEqual(calls);
  });
});

describe('a failed deploy', () => {
  beforeEach(() => void world.sim.source.push(render(plain(1, CRASHES))));

  it('is stored before any observer learns of its end', async () => {
    let seen: unknown;
    const onTargetEnd = () => {
      seen = { code: readAttempt()?.lastFault?.code, outcome: readRun()?.outcome };
    };
    await world.sim.apply({ progress: { onTargetEnd } });
    expect(seen).toEqual({ code: 'SERVICE_CRASHED', outcome: 'failed' });
  });

  it.each([
    ['store.putAttempt', { code: undefined, outcome: 'failed' }],
    ['store.putRun', { code: 'SERVICE_CRASHED', outcome: 'running' }],
  ])('makes its other write if %s finds the disk full', async (refused, stored) => {
    world.process.onMutation = (call) => {
      if (call === refused && readAttempt()?.converged) throw new Fault('FILES_FAILED', 'the disk is full');
    };
    await world.sim.apply();
    expect({ code: readAttempt()?.lastFault?.code, outcome: readRun()?.outcome }).toEqual(stored);
  });

  it('reads the logs, then reverts the files, and then starts the stopped services', async () => {
    const { sim } = world;
    const recordCall = sim.world.recordCall.bind(sim.world);
    sim.world.recordCall = (method, ...rest) => {
      if (method === 'up' && readAttempt()?.stopped) throw new Fault('COMPOSE_FAILED', 'Compose has failed');
      return recordCall(method, ...rest);
    };
    await update(hooked(1), hooked(2), 'COMPOSE_FAILED');
    moments = moments.filter(({ attempt }) => attempt?.lastFault);
    const calls = ['runtime.logs', 'store.putWritten', 'runtime.start'];
    expect([...new Set(listCalls(...calls))]).toEqual(calls);
  });
});
