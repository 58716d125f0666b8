// Tests that a waiting request ends when its premise is gone, and only then. Evaluation is mocked.
import { hash } from 'node:crypto';
import { expect, it, onTestFinished, vi } from 'vitest';
import { openLedger } from '../../../src/adapters/sqlite/ledger.ts';
import { Fault } from '../../../src/core/fault.ts';
import { formatRecoverCommand } from '../../../src/core/request/recover-command.ts';
import type { Recover } from '../../../src/core/spec/kinds/request.ts';
import { formatStatement } from '../../../src/core/trust/statement.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { findPendingRestores } from '../../../src/operations/requests/pending-restores.ts';
import { runRequests } from '../../../src/operations/requests/run-requests.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

const trustMock = vi.hoisted(() => ({ load: (): unknown => ({}) }));
vi.mock('../../../src/operations/trust/trust-snapshot.ts', () => ({ loadTrustSnapshot: async () => trustMock.load() }));

const COMPOSE = `services:
  db: { image: windlass-test/busybox:1, volumes: [rows:/rows] }
  web: { image: windlass-test/busybox:1, volumes: [uploads:/uploads] }
volumes: { rows: {}, uploads: {} }
`;
const EXPIRES = '2040-01-01T00:00:00Z';

function buildTag(subject: string, datedMs: number): Buffer {
  const claims = { fleet: 'fleet-0001', ref: 'refs/heads/main', environment: 'production', subject, policy: subject };
  const message = formatStatement({
    ...claims,
    title: 'request',
    type: 'request',
    expiresMs: Date.parse(EXPIRES),
    nonce: subject.slice(32),
  });
  return Buffer.from(
    `object ${'0'.repeat(40)}\ntype commit\ntag t\ntagger T <t@example.org> ${datedMs / 1000} +0000\n\n${message}`,
  );
}

async function setUp() {
  const world = new RestoreWorld();
  const { sim } = world;
  const ledger = openLedger({ directory: sim.dir, fleet: 'f' });
  onTestFinished(() => {
    ledger.close();
    world.dispose();
  });
  const deploy = async (stack: string): Promise<void> => {
    sim.source.push({ [`stacks/${stack}/compose.yaml`]: COMPOSE });
    await sim.apply();
  };
  const backUp = (stack: string) => world.archive(stack, { volumes: { rows: 'old', uploads: 'old' } });
  await deploy('shop');
  const archive = await backUp('shop');
  const deps = {
    ...sim.deps,
    trust: { deploy: 'none' as const, anchor: {} as never, ledger, files: async () => ({}) },
  };
  const requests: { id: string; bytes: Buffer; evaluation: Record<string, unknown> }[] = [];
  const objects = new Map<string, object>();
  trustMock.load = () => ({
    requests: requests.toSorted((a, b) => a.id.localeCompare(b.id)),
    misnamed: [],
    skippedCount: 0,
    presentIds: new Set(requests.map(({ id }) => id)),
    objects,
    chain: { effective: { sha256: 'p', bytes: new Uint8Array() } },
    ledger,
    tip: sim.source.head,
  });
  return {
    world,
    deps,
    ledger,
    archive,
    deploy,
    backUp,
    async sign(id: string, fields: object): Promise<void> {
      await sim.run(sim.clock.sleep(1_000));
      const restore = 'kind' in fields ? {} : { kind: 'Restore', stack: 'shop', archive, safety: 'none' };
      const request = { apiVersion: 'windlass/v1', ...restore, ...fields, reason: id, expires: EXPIRES };
      const bytes = Buffer.from(JSON.stringify(request));
      const subject = hash('sha256', bytes);
      const datedMs = Math.floor(sim.clock.nowMs() / 1000) * 1000;
      objects.set(id, { type: 'tag', bytes: buildTag(subject, datedMs) });
      const signatures = { requester: { oid: id, datedMs }, approvals: [], nonces: [id] };
      requests.push({
        id,
        bytes,
        evaluation: { state: 'awaitingApprovals', reason: '', detail: '', request, subject, ...signatures },
      });
    },
    /** Approves the requests, and polls with a new context, as after a restart. */
    async poll(...approved: string[]): Promise<void> {
      for (const { id, evaluation } of requests) if (approved.includes(id)) evaluation['state'] = 'ready';
      await sim.run(sim.clock.sleep(1_000));
      await sim.run(runRequests(new OperationContext(deps), await sim.source.fetch(), never));
    },
  };
}

const upgrade = { kind: 'Upgrade', stack: 'shop', service: 'db', mounts: ['new:/rows'] };
const purge = { kind: 'Purge', stack: 'shop' };

it('ends each kind of request that was overtaken on the same data, and no other', async () => {
  const { sign, poll, ledger } = await setUp();
  const overtaken = {
    whole: {},
    service: { only: ['db'] },
    upgrade,
    purge: { ...purge, volumes: ['shop_rows'] },
    move: { kind: 'Move', stack: 'shop', target: 'moved' },
  };
  const untouched = {
    'other-part': { only: ['uploads'] },
    'other-name': { target: 'copy' },
    'other-volume': { ...purge, volumes: ['uploads'] },
    'other-service': { ...upgrade, service: 'web' },
    clone: { kind: 'Clone', stack: 'shop', target: 'clone' },
  };
  for (const [id, fields] of Object.entries({ ...overtaken, ...untouched })) await sign(id, fields);
  await sign('runs', { only: ['rows'] });
  await sign('later', {});
  await poll('runs');
  expect(ledger.snapshot('runs')).toMatchObject({ state: 'succeeded' });
  for (const id of Object.keys(overtaken))
    expect(ledger.snapshot(id), id).toMatchObject({ state: 'refused', reason: 'request-overtaken' });
  for (const id of [...Object.keys(untouched), 'later'])
    expect(ledger.snapshot(id)?.state, id).toBe('awaitingApprovals');
  await poll('whole');
  expect(ledger.findClaim('whole')).toBeNull();
});

it('runs requests in the order of their signatures, also into a new stack', async () => {
  const { sign, poll, ledger } = await setUp();
  for (const id of ['z', 'a']) await sign(id, { target: 'copy' });
  await poll('a', 'z');
  expect(ledger.claims().map(({ id }) => id)).toEqual(['z', 'a']);
  expect(ledger.snapshot('a')?.state).toBe('succeeded');
});

it('ends a request once its absent target holds data, but not while that is empty or unreadable', async () => {
  const { sign, poll, ledger, deploy, world, deps } = await setUp();
  await sign('first', { target: 'copy' });
  await poll();
  await deploy('copy');
  await poll();
  expect(ledger.snapshot('first')?.state).toBe('awaitingApprovals');

  world.data.set('copy_rows', 'new work');
  const read = vi.spyOn(deps.payloads!, 'findContents').mockRejectedValue(new Fault('PAYLOAD_STALLED', 'hung'));
  await poll('first');
  expect(ledger.snapshot('first')).toMatchObject({ state: 'scheduled', reason: 'waits' });

  read.mockRestore();
  await poll();
  expect(ledger.snapshot('first')).toMatchObject({ state: 'refused', reason: 'target-holds-data' });
  expect(world.data.get('copy_rows')).toBe('new work');
  expect((await findPendingRestores(deps, '')).stacks.size).toBe(0);
  expect(deps.state.request.open.get()).toEqual([]);
});

it('judges a request that it sees late by what was deployed at its signature', async () => {
  const { sign, poll, ledger, deploy, world } = await setUp();
  await sign('before', { target: 'copy' });
  await world.sim.run(world.sim.clock.sleep(1_000));
  await deploy('copy');
  world.data.set('copy_rows', 'new work');
  await sign('after', { target: 'copy' });
  await poll('before');
  expect(ledger.snapshot('before')).toMatchObject({ state: 'refused', reason: 'target-holds-data' });
  expect(ledger.snapshot('after')?.state).toBe('awaitingApprovals');
  expect(world.data.get('copy_rows')).toBe('new work');
});

it('ends a request that an obstacle keeps from following the one that created its target', async () => {
  const { sign, poll, ledger } = await setUp();
  await sign('first', { target: 'copy' });
  await sign('blocked', { target: 'copy', archive: '0'.repeat(64) });
  await poll('first', 'blocked');
  expect(ledger.snapshot('first')?.state).toBe('succeeded');
  expect(ledger.snapshot('blocked')).toMatchObject({ state: 'refused', reason: 'target-holds-data' });
});

it('lets a purge make way for a waiting clone', async () => {
  const { sign, poll, ledger, world, archive } = await setUp();
  world.sim.world.engine.addVolume('copy_rows', {
    'com.docker.compose.project': 'copy',
    'com.docker.compose.volume': 'rows',
  });
  world.data.set('copy_rows', 'left over');
  await sign('clone', { kind: 'Clone', stack: 'shop', target: 'copy', archive });
  await sign('purge', { ...purge, stack: 'copy', volumes: 'all' });
  await poll('clone', 'purge');
  await poll();
  expect(ledger.snapshot('clone')).toMatchObject({ state: 'succeeded' });
});

it('gives an overtaken recovery the command for its other stacks', async () => {
  const { sign, poll, ledger, deploy, backUp, archive } = await setUp();
  await deploy('blog');
  await sign('both', { kind: 'Recover', stacks: ['shop', 'blog'], archive, moreArchives: [await backUp('blog')] });
  await sign('one', {});
  await poll('one');
  expect(ledger.snapshot('both')?.reason).toBe('request-overtaken');
  expect(ledger.snapshot('both')?.detail).toContain('`windlass request recover --stacks blog --archive ');
});

it('repeats only the settings of the remaining stacks', () => {
  const ports = { a: { web: ['1'] }, b: { web: ['2'] } };
  const request: Partial<Recover> = { archive: 'x', hold: ['a'], rename: { a: 'c', b: 'd' }, ports, safety: 'none' };
  const due = { ...request, notBefore: '2030-01-01T00:00:00Z' } as Recover;
  expect(formatRecoverCommand(due, ['b'], { namesNodes: false, nowMs: Date.parse(EXPIRES) })).toBe(
    "windlass request recover --stacks b --archive x --rename b=d --port b.web=2 --safety none --reason 'recover the remaining stacks' --push",
  );
});
