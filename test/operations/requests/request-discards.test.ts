// Tests how approvers are shown the data that a request would discard. Request evaluation is mocked.
import { afterEach, describe, expect, it, vi } from 'vitest';
import { openLedger } from '../../../src/adapters/sqlite/ledger.ts';
import { encodeGroup } from '../../../src/core/archive/manifest.ts';
import { formatDiscard } from '../../../src/core/request/discard.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { RestoreWorld } from '../../sim/restore-world.ts';

const trustMock = vi.hoisted(() => ({ load: (): unknown => ({}) }));
vi.mock('../../../src/operations/trust/trust-snapshot.ts', () => ({ loadTrustSnapshot: async () => trustMock.load() }));

const COMPOSE =
  'services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data", "cache:/cache"] } }\nvolumes: { data: {}, cache: {} }\n';

describe('a request', () => {
  const cleanups: (() => void)[] = [];
  afterEach(() => {
    for (const end of cleanups.splice(0).reverse()) end();
  });

  async function setUpRequest(
    buildRequest: (archive: string, group: string) => Record<string, unknown>,
  ): Promise<RestoreWorld> {
    const world = new RestoreWorld();
    cleanups.push(() => world.dispose());
    const tip = world.sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE });
    await world.sim.apply();
    const archive = await world.archive('shop', { volumes: { data: 'old' }, left: ['cache'] });
    const members = [{ stack: 'shop', archive }];
    const { bytes } = encodeGroup({
      format: 'windlass-group',
      version: 1,
      madeAtMs: 1,
      group: 'g',
      members,
      edges: [],
      windlass: '0.0.0',
    });
    const group = await world.archives.putManifest(bytes, 'signed\n');
    const ledger = openLedger({ directory: world.sim.dir, fleet: 'f' });
    cleanups.push(() => ledger.close());
    const trust = { deploy: 'none' as const, anchor: {} as never, ledger, files: async () => ({}) };
    world.sim.deps = { ...world.sim.deps, trust };
    const request = {
      apiVersion: 'windlass/v1',
      reason: 'r',
      expires: '2030-01-01T00:00:00Z',
      ...buildRequest(archive, group),
    };
    const evaluation = {
      state: 'awaitingApprovals',
      reason: 'approvals-missing',
      detail: '',
      request: request as Request,
      subject: 's',
      requester: null,
      approvals: [],
      missing: 1,
      mayStillSign: ['ann'],
      ignored: [],
      nonces: ['n'],
    };
    trustMock.load = () => ({
      requests: [{ id: 'back', path: 'requests/back.yaml', bytes: new Uint8Array(), evaluation }],
      misnamed: [],
      skippedCount: 0,
      presentIds: new Set(['back']),
      objects: new Map(),
      chain: { effective: null },
      ledger,
      tip,
    });
    return world;
  }
  const DISCARDED = /discards {3}volume shop_data \(up to 3\.0 MiB\) is replaced.* since \d{4}-\d\d-\d\d \d\d:\d\d/;

  it.each([
    ['to restore', (archive: string) => ({ kind: 'Restore', stack: 'shop', archive })],
    ['to recover', (_: string, archive: string) => ({ kind: 'Recover', stacks: ['shop'], archive })],
  ])('%s shows the name, maximum size and age of the data it would discard', async (_, buildRequest) => {
    const world = await setUpRequest(buildRequest);
    const { out } = await windlass(world.sim, ['requests', 'back']);
    expect(out).toMatch(DISCARDED);
    expect(out).not.toMatch(/shop_cache/);
    const { discards } = JSON.parse((await windlass(world.sim, ['requests', 'back', '-o', 'json'])).out);
    expect(discards).toEqual([
      {
        kind: 'volume',
        name: 'shop_data',
        stack: 'shop',
        sizeBytesAtMost: 3 * 1024 * 1024,
        sinceMs: expect.any(Number),
      },
    ]);
  });

  it('discards nothing under a new name, and reports unknown discards for a missing archive', async () => {
    const renamed = await setUpRequest((archive) => ({ kind: 'Restore', stack: 'shop', target: 'other', archive }));
    expect((await windlass(renamed.sim, ['requests', 'back'])).out).not.toMatch(/discards/);
    const lost = await setUpRequest(() => ({ kind: 'Restore', stack: 'shop', archive: 'a'.repeat(64) }));
    const { discards } = JSON.parse((await windlass(lost.sim, ['requests', 'back', '-o', 'json'])).out);
    expect(discards).toBeNull();
    // Omitting the line would suggest that no data is lost.
    expect((await windlass(lost.sim, ['requests', 'back'])).out).toMatch(/^ {2}discards {3}unknown/m);
  });

  it('shows its planned changes in the history of its stack', async () => {
    const world = await setUpRequest((archive) => ({ kind: 'Restore', stack: 'shop', archive }));
    const changes = ['restore shop from 0123', 'volume shop_data is replaced; data written since 1 is discarded'];
    const run = { id: 'r', stack: 'shop', operation: 'restore' as const, trigger: 'request back', revision: 'abc' };
    const more = { digest: '', startedAtMs: 1, endedAtMs: 2, outcome: 'succeeded' as const, message: '', changes };
    world.sim.deps.store.putRun({ ...run, ...more });
    const { out } = await windlass(world.sim, ['history', 'shop']);
    for (const line of changes) expect(out).toContain(`\n  ${line}\n`);
    expect((await windlass(world.sim, ['history'])).out).toMatch(/2 changes/);
  });
});

describe('a discarded volume', () => {
  it.each([
    [0, '0 B'],
    [12, '12 B'],
    [10_240, '10.0 KiB'],
    [3 * 1024 ** 2, '3.0 MiB'],
    [1.5 * 1024 ** 3, '1.5 GiB'],
  ])('of %s bytes is shown as up to %s', (sizeBytesAtMost, size) => {
    const discard = { kind: 'volume' as const, name: 'shop_data', stack: 'shop', sizeBytesAtMost, sinceMs: null };
    expect(formatDiscard(discard)).toContain(`shop_data (up to ${size})`);
  });
});
