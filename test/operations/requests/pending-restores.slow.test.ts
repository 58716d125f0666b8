// Tests that stacks awaiting a restore are not deployed empty and that their archives are kept. Evaluation is mocked.

import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { openLedger } from '../../../src/adapters/sqlite/ledger.ts';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import { updateBlockedStatuses } from '../../../src/app/deployments/record-status.ts';
import { findRequestActivity } from '../../../src/app/requests/activity.ts';
import { followRecovery } from '../../../src/app/self-backup/follow-recovery.ts';
import { liftHolds } from '../../../src/app/stacks/holds.ts';
import { getOverview } from '../../../src/app/stacks/overview.ts';
import { listStacks } from '../../../src/app/stacks/status.ts';
import { formatStatuses } from '../../../src/cli/views/status.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { encodeGroup } from '../../../src/core/archive/manifest.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { createLostHold } from '../../../src/operations/reconcile/request-holds.ts';
import { findPendingRestores, recordPendingRestores } from '../../../src/operations/requests/pending-restores.ts';
import { runRequests } from '../../../src/operations/requests/run-requests.ts';
import { toFirstBootName } from '../../../src/operations/restore/first-boot.ts';
import { resumeRestore } from '../../../src/operations/restore/restore.ts';
import { acceptRevision } from '../../../src/operations/source/accept-revision.ts';
import { withTransferMeter } from '../../../src/operations/transfer-meter.ts';
import type { Ledger } from '../../../src/ports/ledger.ts';
import type { Payloads } from '../../../src/ports/payloads.ts';
import { acquireLeases } from '../../../src/state/leases.ts';
import { listUnfinishedRestores } from '../../../src/state/unfinished-restores.ts';
import { CrashingProcess, never, RestoreWorld } from '../../sim/restore-world.ts';

const trustMock = vi.hoisted(() => ({ load: (): unknown => ({}) }));
vi.mock('../../../src/operations/trust/unmerged-requests.ts', () => ({ listUnmergedRequests: async () => [] }));
vi.mock('../../../src/operations/trust/trust-snapshot.ts', () => ({ loadTrustSnapshot: async () => trustMock.load() }));

const compose = (name: string): Record<string, string> => ({
  [`stacks/${name}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\ngroup: shop\n',
  [`stacks/${name}/compose.yaml`]:
    'services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n',
});
const FILES = { ...compose('one'), ...compose('two') };

const worlds: RestoreWorld[] = [];
const ledgers: Ledger[] = [];
afterEach(() => {
  for (const ledger of ledgers.splice(0)) ledger.close();
  for (const world of worlds.splice(0)) world.dispose();
});

/** Sets up a group archive from a lost host, and an empty host whose fleet declares the same stacks. */
async function setUpEmptyHost() {
  const lostHost = new RestoreWorld();
  worlds.push(lostHost);
  lostHost.sim.source.push(FILES);
  await lostHost.sim.apply();
  const members = [];
  for (const stack of ['one', 'two'])
    members.push({ stack, archive: await lostHost.archive(stack, { volumes: { data: `old ${stack}` } }) });
  const { bytes } = encodeGroup({
    format: 'windlass-group',
    version: 1,
    madeAtMs: lostHost.sim.clock.nowMs(),
    group: 'shop',
    members,
    edges: [],
    windlass: '0.0.0',
  });
  const archive = await lostHost.archives.putManifest(bytes, 'signed\n');

  const world = new RestoreWorld(2);
  worlds.push(world);
  cpSync(join(lostHost.sim.dir, 'archives'), join(world.sim.dir, 'archives'), { recursive: true });
  const tip = world.sim.source.push(FILES);
  const ledger = openLedger({ directory: world.sim.dir, fleet: 'f' });
  ledgers.push(ledger);
  const trust = { deploy: 'none' as const, anchor: {} as never, ledger, files: async () => ({}) };
  const house = { ...world.sim.deps, trust };
  world.ctx = new OperationContext(house);
  const request: Request = {
    apiVersion: 'windlass/v1',
    kind: 'Recover',
    stacks: ['one', 'two'],
    archive,
    reason: 'the machine burned down',
    expires: '2030-01-01T00:00:00Z',
  };
  const setState = (state: string, signatures: object = {}): void => {
    trustMock.load = () => ({
      requests: [
        {
          id: 'back',
          path: 'requests/back.yaml',
          bytes: new Uint8Array(),
          evaluation: {
            state,
            reason: state,
            detail: '',
            request,
            subject: 's',
            requester: null,
            approvals: [],
            nonces: ['n'],
            ...signatures,
          },
        },
      ],
      misnamed: [],
      skippedCount: 0,
      presentIds: new Set(['back']),
      objects: new Map(),
      chain: { effective: { sha256: 'p', bytes: new Uint8Array() } },
      ledger,
      tip,
    });
  };
  setState('ready');
  const run = () => world.sim.run(runRequests(world.ctx, tip, never));
  const plan = async (options?: { withoutData?: boolean }) => {
    const { work, held } = await createPlan(new OperationContext(house), [], options);
    return {
      work: work.map((stack) => stack.name).sort(),
      held: Object.fromEntries([...held].map(([name, { reason }]) => [name, reason])),
    };
  };
  return { world, house, ledger, setState, run, plan, tip, archive, members };
}

describe('a stack that awaits an approved restore', () => {
  it('is skipped by apply unless --without-data is given', async () => {
    const { plan } = await setUpEmptyHost();
    const holdReason = expect.stringMatching(/^(?!.*windlass resume).*request back/);
    expect(await plan()).toEqual({ work: [], held: { one: holdReason, two: holdReason } });
    expect(await plan({ withoutData: true })).toEqual({ work: ['one', 'two'], held: {} });
  });

  it('is not deployed by a controller that starts with a refused tip', async () => {
    const { world, house, plan, tip } = await setUpEmptyHost();
    await acceptRevision(house, tip);
    world.sim.source.push({ 'README.md': 'another history' }, []);
    const controller = new Controller({ deps: house, pollMs: 1_000, intervalMs: 1_000, log: () => {} });
    await world.sim.run(controller.start());
    await world.sim.run(world.sim.clock.sleep(10_000));
    await world.sim.run(controller.stop());
    expect(house.store.conditions('@fleet')).toMatchObject([{ reason: 'HistoryRewritten' }]);
    expect(['one', 'two'].map((name) => house.store.attempt(name) ?? house.store.applied(name))).toEqual([null, null]);
    expect((await plan()).work).toEqual([]);
  });

  it('stays held while a duplicate file blocks the request', async () => {
    const { house, plan, tip } = await setUpEmptyHost();
    const { requests, ...rest } = trustMock.load() as { requests: { evaluation: object }[] };
    const [original] = requests;
    const copied = { state: 'refused', reason: 'request-copied', requester: { principal: 'anna' } };
    const as = (missing: number) => ({
      ...rest,
      requests: [{ ...original, evaluation: { ...original?.evaluation, ...copied, missing } }],
    });
    trustMock.load = () => as(0);
    recordPendingRestores(house, await findPendingRestores(house, tip));
    const holdReason = expect.stringMatching(/^(?!.*windlass resume).*request back/);
    expect(await plan()).toEqual({ work: [], held: { one: holdReason, two: holdReason } });
    expect(house.store.holds('one')).toEqual([]);
    trustMock.load = () => as(1);
    expect((await findPendingRestores(house, tip)).stacks).toEqual(new Map());
  });

  it('is not deployed while the requests cannot be read', async () => {
    const { plan } = await setUpEmptyHost();
    trustMock.load = () => {
      throw new Fault('GIT_OBJECT_MISSING', 'a commit is missing');
    };
    const holdReason = expect.stringContaining('a commit is missing');
    expect(await plan()).toEqual({ work: [], held: { one: holdReason, two: holdReason } });
  });

  it('stays held after the request failed, until it is resumed', async () => {
    const { world, house, ledger, setState, run, plan } = await setUpEmptyHost();
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    await run();
    expect(ledger.snapshot('back')).toMatchObject({ state: 'failed', reason: 'RESTORE_FAILED' });
    setState('refused');
    const lost = ['one', 'two'].filter((name) => house.store.applied(name) === null);
    expect(lost).toHaveLength(1);
    const [name = ''] = lost;
    expect(await plan()).toEqual({
      work: [],
      held: {
        [name]: expect.stringMatching(`request back .*windlass resume ${name}`),
        // The restored stack is held at its restored version.
        [name === 'one' ? 'two' : 'one']: expect.stringMatching(/^restored from archive/),
      },
    });
    liftHolds(new OperationContext(house), name);
    expect((await plan()).work).toEqual([name]);
  });

  it.each(['expired', 'rejected', 'withdrawn', 'refused', 'awaitingApprovals', 'taken out of git'])(
    'stays held until resumed after its approved request became: %s',
    async (state) => {
      const { house, setState, plan, tip } = await setUpEmptyHost();
      const poll = async () => recordPendingRestores(house, await findPendingRestores(house, tip));
      await poll();
      if (state === 'taken out of git') {
        const { requests: _, ...rest } = trustMock.load() as { requests: unknown };
        trustMock.load = () => ({ ...rest, requests: [] });
      } else setState(state);
      const held = Object.fromEntries(
        ['one', 'two'].map((name) => [name, expect.stringMatching(`request back .*windlass resume ${name}`)]),
      );
      expect(await plan(), 'before the next poll').toEqual({ work: [], held });
      await poll();
      await poll();
      expect(await plan()).toEqual({ work: [], held });
      liftHolds(new OperationContext(house), 'one');
      await poll();
      expect((await plan()).work).toEqual(['one']);
    },
  );

  it('is held for its archives, and not by a request that was never approved', async () => {
    const { world, house, setState, plan, tip } = await setUpEmptyHost();
    for (const state of ['awaitingApprovals', 'expired']) {
      setState(state);
      recordPendingRestores(house, await findPendingRestores(house, tip));
      expect(await plan()).toEqual({ work: [], held: {} });
      expect(await plan({ withoutData: true })).toEqual({ work: [], held: {} });
      const refused = { kind: 'refused', fault: { code: 'DATA_IN_ARCHIVE' } };
      expect(await world.sim.evaluate()).toMatchObject([refused, refused]);
    }
  });

  it('stays held while its claimed request is interrupted', async () => {
    const { world, house, ledger, setState, run, plan } = await setUpEmptyHost();
    world.sim.world.failNext('up', new Fault('ENGINE_UNREACHABLE', 'gone'), 1);
    await run().catch(() => {});
    expect(ledger.snapshot('back')?.state).toBe('executing');
    setState('refused');
    expect((await plan()).work).toEqual([]);
    await run();
    expect(ledger.snapshot('back')?.state).toBe('succeeded');
    expect(['one', 'two'].map((name) => house.store.applied(name)?.stack)).toEqual(['one', 'two']);
    expect(world.readMount('one-web-1', '/data')).toBe('old one');
  });
});

describe('a request that waits for free space', () => {
  it('emits one event per cause and keeps the current size in its status', async () => {
    const { world, house, ledger, tip } = await setUpEmptyHost();
    let free = 4;
    let code: Fault['code'] = 'PAYLOAD_NO_SPACE';
    const findDisk = async (): Promise<never> => {
      free += 0.1;
      throw new Fault(code, `${free.toFixed(1)} GiB free`);
    };
    const payloads = Object.assign(Object.create(house.payloads) as Payloads, { findDisk });
    const ctx = new OperationContext({ ...house, payloads });
    for (let polls = 0; polls < 3; polls++) await world.sim.run(runRequests(ctx, tip, never));
    expect(ledger.snapshot('back')).toMatchObject({ reason: 'waits', detail: '4.3 GiB free' });
    const reportedSizes = () =>
      house.store
        .events({})
        .flatMap(({ message }) => /[\d.]+(?= GiB)/.exec(message) ?? [])
        .sort();
    expect(reportedSizes()).toEqual(['4.1']);
    for (code of ['ARCHIVE_NO_SPACE', 'ARCHIVE_NO_SPACE', 'PAYLOAD_NO_SPACE'] as const)
      await world.sim.run(runRequests(ctx, tip, never));
    expect(reportedSizes()).toEqual(['4.1', '4.4', '4.6']);
  });
});

describe('the target of a failed clone', () => {
  it('is not listed while undeclared, and is held once git declares it', async () => {
    const { world, house, ledger, run, members } = await setUpEmptyHost();
    const { requests, ...more } = trustMock.load() as { requests: { evaluation: { request: Request } }[] };
    const [original] = requests;
    const archive = members[0]?.archive;
    const request = { ...original?.evaluation.request, kind: 'Clone', stack: 'one', target: 'uno', archive };
    trustMock.load = () => ({ ...more, requests: [{ ...original, evaluation: { ...original?.evaluation, request } }] });
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    await run();
    expect(ledger.snapshot('back')?.state).toBe('failed');
    expect(house.store.holds('uno')).toHaveLength(1);
    const cliCtx = new OperationContext(house);
    updateBlockedStatuses(cliCtx, await createPlan(cliCtx));
    expect(listStacks(cliCtx).map(({ name }) => name)).not.toContain('uno');
    world.sim.source.push({ 'stacks/uno/compose.yaml': 'services: { web: { image: windlass-test/busybox:1 } }\n' });
    const { work, held } = await createPlan(cliCtx, ['uno']);
    expect([work, held.get('uno')?.reason]).toEqual([[], expect.stringContaining('windlass resume uno')]);
  });
});

describe('a request whose stack is locked', () => {
  it('resumes when the lease is released', async () => {
    const { world, house, ledger, setState, run } = await setUpEmptyHost();
    const beforeClaim = acquireLeases(house, ['two'], { exclusive: true });
    await run();
    expect(ledger.snapshot('back')?.state).toBe('scheduled');
    beforeClaim.release();
    // The restore needs this lease too, but the claim does not.
    const leases = acquireLeases(house, [toFirstBootName('two')], { exclusive: true });
    await run();
    expect(ledger.snapshot('back')?.state).toBe('executing');
    leases.release();
    setState('refused');
    await run();
    expect(ledger.snapshot('back')?.state).toBe('succeeded');
    expect(world.readMount('two-web-1', '/data')).toBe('old two');
  });
});

describe('a request that restores data', () => {
  const kinds: readonly (readonly [string, Record<string, unknown>, string])[] = [
    ['Restore', { kind: 'Restore', stack: 'one' }, 'one'],
    ['Recover', {}, 'one'],
    ['Clone', { kind: 'Clone', stack: 'one', target: 'uno' }, 'uno'],
  ];

  it('logs each state change as it happens', async () => {
    const { world, house, ledger, members } = await setUpEmptyHost();
    const { requests, ...more } = trustMock.load() as {
      requests: { id: string; evaluation: { request: Request } }[];
      tip: string;
    };
    const [original] = requests;
    const both = members.map(({ stack, archive }, nth) => {
      const request = { ...original?.evaluation.request, kind: 'Restore', stack, archive, stacks: undefined };
      const evaluation = { ...original?.evaluation, request, subject: `s${nth}`, nonces: [`n${nth}`] };
      return { ...original, id: `back-${stack}`, evaluation };
    });
    trustMock.load = () => ({ ...more, requests: both, presentIds: new Set(both.map(({ id }) => id)) });
    const log: string[] = [];
    const states = () => both.map(({ id }) => ledger.snapshot(id ?? '')?.state);
    const record = (line: string): void => {
      log.push(`${line.replace(/:.*/, '')} | ${states().join(' ')}`);
    };
    const ctx = new OperationContext({ ...world.sim.deps, trust: house.trust });
    await world.sim.run(runRequests(ctx, more.tip, never, () => false, record));
    expect(log).toEqual([
      'request back-one scheduled | scheduled ',
      'request back-two scheduled | scheduled scheduled',
      'request back-one executing | executing scheduled',
      'request back-one succeeded | succeeded scheduled',
      'request back-two executing | succeeded executing',
      'request back-two succeeded | succeeded succeeded',
    ]);
  });

  it.each(kinds)(
    'does not mistake an existing restore with the same ID for its own: %s',
    async (kind, change, target) => {
      const { world, house, ledger, members } = await setUpEmptyHost();
      const { requests, ...more } = trustMock.load() as {
        requests: { evaluation: { request: Request } }[];
        tip: string;
      };
      const [original] = requests;
      const archive = kind === 'Recover' ? {} : { archive: members[0]?.archive };
      const request = { ...original?.evaluation.request, ...archive, ...change };
      trustMock.load = () => ({
        ...more,
        requests: [{ ...original, evaluation: { ...original?.evaluation, request } }],
      });
      const name = kind === 'Restore' ? 'back' : `back-${target}`;
      house.store.putValue(`restore/${name}`, {
        id: name,
        phase: 'done',
        endedAtMs: 1,
        startedAtMs: 1,
        items: {},
        fault: null,
        plan: {},
      });
      await world.sim.run(
        runRequests(new OperationContext({ ...world.sim.deps, trust: house.trust }), more.tip, never),
      );
      expect(ledger.snapshot('back')).toMatchObject({ state: 'scheduled', reason: 'waits' });
      expect(ledger.snapshot('back')?.detail).toContain(`ID ${name} already exists`);
      expect(ledger.findClaim('back')).toBeNull();
    },
  );

  it.each(kinds)(
    'waits for the controller to resume a crashed restore, then records the result: %s',
    async (kind, change, target) => {
      const { world, house, ledger, members } = await setUpEmptyHost();
      const { requests, ...more } = trustMock.load() as {
        requests: { evaluation: { request: Request } }[];
        tip: string;
      };
      const [original] = requests;
      const archive = kind === 'Recover' ? {} : { archive: members[0]?.archive };
      const request = { ...original?.evaluation.request, ...archive, ...change };
      trustMock.load = () => ({
        ...more,
        requests: [{ ...original, evaluation: { ...original?.evaluation, request } }],
      });
      const open = (): OperationContext => new OperationContext({ ...world.sim.deps, trust: house.trust });
      const run = (ctx: OperationContext, busy?: (stack: string) => boolean) =>
        world.sim.run(runRequests(ctx, more.tip, never, busy));
      // The process crashes before the data is written.
      const crashing = new CrashingProcess();
      world.restart(crashing);
      crashing.crashBefore = 'payloads.write';
      await expect(run(open())).rejects.toThrow('the process');
      expect(ledger.snapshot('back')?.state).toBe('executing');

      world.restart();
      let openGate = (): void => {};
      const gate = new Promise<void>((resolve) => {
        openGate = resolve;
      });
      const payloads: Payloads = {
        ...world.sim.deps.payloads!,
        write: async (...args) => {
          await gate;
          return world.payloads().write(...args);
        },
      };
      const ctx = new OperationContext({ ...world.sim.deps, payloads, trust: house.trust });
      const [left] = listUnfinishedRestores(ctx.deps);
      expect(left?.plan.target).toBe(target);
      const finishing = acquireLeases(ctx.deps, [target], { outermost: true });
      await run(ctx);
      await run(ctx, (stack) => stack === target);
      expect(ledger.snapshot('back')?.state).toBe('executing');
      finishing.release();
      const resumed = resumeRestore(ctx, left?.id ?? '', { signal: never, backup: world.backup });
      await run(ctx);
      expect(ledger.snapshot('back')?.state).toBe('executing');
      openGate();
      await world.sim.run(resumed);
      await run(open());
      expect(ledger.snapshot('back')).toMatchObject({ state: 'succeeded' });
      expect(world.readMount(`${target}-web-1`, '/data')).toBe('old one');
    },
  );
});

describe('an archive that a request refers to', () => {
  it('is kept regardless of `keep` while the request may still run', async () => {
    const { world, house, ledger, run, archive, members } = await setUpEmptyHost();
    const keep = { ...FILES };
    keep['stacks/one/stack.yaml'] += 'backup: { keep: { last: 1 } }\n';
    const snapshot = await world.ctx.reader.read(world.sim.source.push(keep));
    await world.sim.clock.advance(600_000);
    await world.archive('one', { volumes: { data: 'newer' } });
    // Remove the group archive, which would keep its members anyway.
    await world.archives.remove(archive);
    const getVerdict = async () => {
      const verdicts = await new ArchiveCatalog(house).prune(snapshot, 'one', false);
      return verdicts.find(({ id }) => id === members[0]?.archive);
    };
    expect(await getVerdict()).toMatchObject({ isKept: false });
    const { requests, ...more } = trustMock.load() as { requests: { evaluation: { request: Request } }[] };
    const [original] = requests;
    const request = { ...original?.evaluation.request, kind: 'Restore', stack: 'one', archive: members[0]?.archive };
    trustMock.load = () => ({ ...more, requests: [{ ...original, evaluation: { ...original?.evaluation, request } }] });
    expect(await getVerdict()).toMatchObject({ isKept: true, why: [expect.stringContaining('request back')] });
    await run();
    expect(ledger.snapshot('back')?.state).toBe('succeeded');
    expect(await getVerdict()).toMatchObject({ isKept: true, why: [expect.stringMatching(/stack one .*restored/)] });
    trustMock.load = () => {
      throw new Fault('GIT_OBJECT_MISSING', 'a commit is missing');
    };
    await expect(new ArchiveCatalog(house).prune(snapshot, 'one', true)).rejects.toThrow('a commit is missing');
    expect((await world.archives.list()).map(({ id }) => id)).toContain(members[0]?.archive);
  });

  it('is kept while an unreadable archive could be a group that contains it', async () => {
    const { world, house, setState, archive, members } = await setUpEmptyHost();
    setState('refused');
    const keep = { ...FILES };
    keep['stacks/one/stack.yaml'] += 'backup: { keep: { last: 1 } }\n';
    const snapshot = await world.ctx.reader.read(world.sim.source.push(keep));
    await world.sim.clock.advance(600_000);
    await world.archive('one', { volumes: { data: 'newer' } });
    const path = join(world.sim.dir, 'archives', 'manifests', `${archive}.json`);
    const { chmodSync, writeFileSync } = await import('node:fs');
    chmodSync(path, 0o600);
    writeFileSync(path, '{"format":"windlass-group","version":9}');
    const verdicts = await new ArchiveCatalog(house).prune(snapshot, 'one', false);
    expect(verdicts.find(({ id }) => id === members[0]?.archive)).toMatchObject({
      isKept: true,
      why: [expect.stringContaining(archive.slice(0, 12))],
    });
  });
});

describe('the status of a stack whose host was lost', () => {
  const SIGNED = { requester: { principal: 'anna' }, missing: 0, mayStillSign: [] };
  const UNAPPROVED = { ...SIGNED, missing: 1, mayStillSign: ['bert', 'cleo'] };

  async function setUpLostStacks() {
    const host = await setUpEmptyHost();
    const { house, world, members } = host;
    for (const { stack, archive } of members)
      house.store.putHold(stack, createLostHold(stack, { id: archive, stack }, 1));
    const readAdvice = async () =>
      JSON.stringify([listStacks(world.ctx), await getOverview(world.ctx, { stack: 'one' })]);
    return { ...host, readAdvice };
  }

  it('advises the request only while nobody has made it, and never to resume the stack', async () => {
    const { world, house, setState, run, readAdvice } = await setUpLostStacks();
    setState('awaitingApprovals');
    const controller = new Controller({ deps: house, pollMs: 1_000, intervalMs: 1_000, log: () => {} });
    await world.sim.run(controller.start());
    await world.sim.run(world.sim.clock.sleep(3_000));
    await world.sim.run(controller.stop());
    expect(await readAdvice()).toContain('windlass request recover');
    expect(await readAdvice()).not.toContain('windlass resume');
    setState('awaitingApprovals', UNAPPROVED);
    await run();
    expect(listStacks(world.ctx).at(-1)?.request).toEqual({
      id: 'back',
      isRunning: false,
      step: expect.stringContaining('1 of bert, cleo'),
    });
    expect(await readAdvice()).not.toMatch(/windlass (request|resume) /);
    setState('withdrawn', { ...SIGNED, isFinal: true });
    await run();
    expect(await readAdvice()).toContain('windlass request recover');
  });

  it('shows the step, the bytes and the time left of any transfer within the request', async () => {
    const { world, house, setState, run } = await setUpLostStacks();
    const seen: { step: string | undefined; screen: string }[] = [];
    const transferHalf = () =>
      withTransferMeter(house.clock, {}, async (report) => {
        report('copying', 0, 4096);
        await house.clock.sleep(2_000);
        report('copying', 2048, 4096);
        const screen = formatStatuses({ width: 80, paint: (_style, text) => text }, listStacks(world.ctx), 0);
        seen.push({ step: findRequestActivity(house, 'back')?.step, screen });
      });
    const [store, payloads] = [house.archives!.store, house.payloads!];
    const [verify, write] = [store.verify.bind(store), payloads.write.bind(payloads)];
    vi.spyOn(store, 'verify').mockImplementationOnce((...args) => transferHalf().then(() => verify(...args)));
    vi.spyOn(payloads, 'write').mockImplementation((...args) => transferHalf().then(() => write(...args)));
    setState('ready', SIGNED);
    expect((await run()).ran).toMatchObject([{ state: 'succeeded' }]);
    expect(seen.map(({ step }) => step)).toEqual([
      'checking that it can run',
      'one (1 of 2): restoring the data',
      'two (2 of 2): restoring the data',
    ]);
    for (const { screen } of seen) expect(screen).toContain('copying: 2.0 KiB of 4.0 KiB, 1.0 KiB/s, 2s left');
    expect(seen[1]?.screen).toContain('two: request back: waiting for its turn');
    expect(listStacks(world.ctx).map(({ request }) => request)).toEqual([undefined, undefined]);
    expect(house.state.request.transfers.ids()).toEqual([]);
  });

  it('is followed through the approval to its own result', async () => {
    const { world, house, setState, run } = await setUpLostStacks();
    vi.spyOn(house.payloads!, 'write').mockRejectedValueOnce(new Fault('ARCHIVE_DAMAGED', 'a blob is damaged'));
    setState('awaitingApprovals', UNAPPROVED);
    await run();
    const note = vi.fn();
    const follow = () =>
      followRecovery(world.ctx, { stacks: ['one', 'two'] }, { signal: never, stop: never, trigger: 'cli', note });
    const following = follow();
    setState('ready', SIGNED);
    await run();
    expect(await world.sim.run(following)).toMatchObject([{ state: 'failed' }, { state: 'runs' }]);
    expect(note).toHaveBeenCalledWith(expect.stringContaining('1 of bert, cleo'));
  });
});
