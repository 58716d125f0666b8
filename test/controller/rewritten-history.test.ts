// How the controller reports the recovery from a rewritten history.
import { afterEach, expect, it } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { Fault } from '../../src/core/fault.ts';
import { FLEET } from '../../src/core/state/stack-id.ts';
import { acceptRevision, checkAncestry, descendsFrom } from '../../src/operations/source/accept-revision.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const web = (image: string) => ({
  'stacks/shop/compose.yaml': `services:\n  web:\n    image: windlass-test/${image}\n`,
});
const open: { sim: SimEnvironment; controller: Controller }[] = [];
afterEach(async () => {
  for (const { sim, controller } of open.splice(0)) {
    await sim.run(controller.stop());
    sim.dispose();
  }
});

/** Rewrites the branch, calls `fix`, and returns the fleet's last event. */
async function readEventAfter(fix: (sim: SimEnvironment, rejected: string, first: string) => unknown): Promise<string> {
  const sim = new SimEnvironment();
  const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
  open.push({ sim, controller });
  const reason = (): string | undefined => sim.deps.store.conditions(FLEET)[0]?.reason;
  const until = async (wanted: string): Promise<void> => {
    for (let tries = 0; tries < 100 && reason() !== wanted; tries++) await sim.run(sim.clock.sleep(500));
    expect(reason()).toBe(wanted);
  };
  const first = sim.source.push(web('busybox:1'));
  await sim.run(controller.start());
  await until('Succeeded');
  const rejected = sim.source.push(web('busybox:2'), []);
  await until('HistoryRewritten');
  await fix(sim, rejected, first);
  await until('Succeeded');
  const last = sim.deps.store.events({ stack: FLEET, limit: 1 })[0];
  return `${last?.reason}: ${last?.message}`;
}

it('reports that the operator accepted the rewritten history', async () => {
  expect(
    await readEventAfter((sim, rejected) => sim.run(acceptRevision(sim.deps, rejected, { rewritten: true }))),
  ).toMatch(/^SourceRecovered: .*rewritten history/);
});

it('reports the acceptance of a second rewritten tip', async () => {
  const event = await readEventAfter(async (sim) => {
    const second = sim.source.push(web('busybox:3'), []);
    await sim.run(open[0]!.controller.refresh('push'));
    await sim.run(acceptRevision(sim.deps, second, { rewritten: true }));
  });
  expect(event).toMatch(/^SourceRecovered: .*rewritten history/);
});

it('names the newest tip of a rewritten branch, for the fleet and for its stacks', async () => {
  await readEventAfter(async (sim, rejected) => {
    const tip = sim.source.push(web('busybox:3'), [rejected]);
    await sim.run(sim.clock.sleep(3_000));
    expect(sim.deps.store.conditions(FLEET)[0]?.message).toContain(tip.slice(0, 12));
    expect(sim.deps.store.conditions('shop').find(({ type }) => type === 'Verified')?.revision).toBe(tip);
    await sim.run(acceptRevision(sim.deps, tip, { rewritten: true }));
  });
});

it('does not mistake an unreadable object for a rewritten history', async () => {
  const sim = new SimEnvironment();
  try {
    const accepted = sim.source.push(web('busybox:1'));
    const tip = sim.source.push(web('busybox:2'));
    const unreadable = (data: Record<string, string>): void => {
      sim.source.descends = () => Promise.reject(new Fault('GIT_OBJECT_MISSING', 'no answer', { data }));
    };
    unreadable({ oid: tip });
    await expect(descendsFrom(sim.deps, tip, accepted)).rejects.toThrow('no answer');
    unreadable({ damaged: accepted });
    await expect(descendsFrom(sim.deps, tip, accepted)).rejects.toThrow('no answer');
    unreadable({ oid: accepted });
    expect(await descendsFrom(sim.deps, tip, accepted)).toBe(false);
  } finally {
    sim.dispose();
  }
});

it('reports that the branch descends from the accepted commit again', async () => {
  expect(await readEventAfter((sim, _, first) => sim.source.push(web('busybox:3'), [first]))).toMatch(
    /^SourceRecovered: .*descends/,
  );
});

it('calls a commit that was applied from a checkout unpushed, unless the source shares no history with it', async () => {
  const sim = new SimEnvironment();
  try {
    const pushed = sim.source.push(web('busybox:1'));
    const adoption = sim.source.push(web('busybox:2'));
    await sim.run(acceptRevision(sim.deps, adoption));
    const check = async (tip: string) => (await sim.run(checkAncestry(sim.deps, tip)))?.code;
    expect(await check(pushed)).toBe('HISTORY_REWRITTEN');

    sim.deps.state.source.lastSpec.put({ ...sim.source.spec, url: '/srv/fleet' });
    expect(await check(pushed)).toBe('COMMIT_NOT_PUSHED');
    expect(await check(sim.source.push(web('busybox:3'), [pushed]))).toBe('COMMIT_NOT_PUSHED');
    expect(await check(sim.source.push(web('busybox:4'), []))).toBe('HISTORY_REWRITTEN');
    expect(await check(sim.source.push(web('busybox:5'), [adoption]))).toBeUndefined();
  } finally {
    sim.dispose();
  }
});
