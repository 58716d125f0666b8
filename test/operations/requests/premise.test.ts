// Tests that a waiting request ends when its premise is gone, and only then. Evaluation is mocked.
import { expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { formatRecoverCommand } from '../../../src/core/request/recover-command.ts';
import type { Recover } from '../../../src/core/spec/kinds/request.ts';
import { findPendingRestores } from '../../../src/operations/requests/pending-restores.ts';
import { EXPIRES, setUpRequests } from './signed-requests.ts';

const trustMock = vi.hoisted(() => ({ load: (): unknown => ({}) }));
vi.mock('../../../src/operations/trust/trust-snapshot.ts', () => ({ loadTrustSnapshot: async () => trustMock.load() }));

const setUp = () => setUpRequests(trustMock);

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
