// Tests when the status document is published, and what a failing push does to the controller.
import { afterEach, describe, expect, it } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { parseStatus } from '../../../src/bootstrap/settings/status.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { Fault } from '../../../src/core/fault.ts';
import { STATUS_REFRESH_MS, type StatusDocument } from '../../../src/core/published/document.ts';
import { fitStatusDocument } from '../../../src/core/published/fit-document.ts';
import { parseStatusDocument } from '../../../src/core/published/parse-document.ts';
import { UsageError } from '../../../src/core/usage-error.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { publishStatus } from '../../../src/operations/published/publish-status.ts';
import type { StatusWriter } from '../../../src/ports/status-ref.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const { signal } = new AbortController();
const COMPOSE = 'services: { web: { image: "windlass-test/busybox:1" } }\n';
const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanups.splice(0).reverse()) await cleanUp();
});

function parse(bytes: Uint8Array): StatusDocument {
  const parsed = parseStatusDocument(bytes);
  if ('error' in parsed) throw new Error(parsed.error);
  return parsed.document;
}

function setUp() {
  const sim = new SimEnvironment();
  cleanups.push(() => sim.dispose());
  const pushed: StatusDocument[] = [];
  const remote = { beforePush: async (_signal: AbortSignal): Promise<void> => {} };
  const statusWriter: StatusWriter = {
    fingerprint: () => 'SHA256:key',
    probe: async () => {},
    async publish(_ref, bytes, cancel) {
      await remote.beforePush(cancel);
      pushed.push(parse(bytes));
    },
  };
  const deps = { ...sim.deps, statusWriter };
  const ctx = new OperationContext(deps);
  const commit = sim.source.push({ 'shop/compose.yaml': COMPOSE });
  const accept = () => deps.state.source.acceptedCommits.put(deps.source.spec.name, commit);
  const createController = () => {
    const controller = new Controller({ deps, pollMs: 1_000, intervalMs: 600_000, log: () => {} });
    cleanups.push(() => sim.run(controller.stop()));
    return controller;
  };
  const listReasons = () => deps.store.events({}).flatMap(({ reason }) => (reason.startsWith('Status') ? reason : []));
  return {
    sim,
    deps,
    pushed,
    remote,
    accept,
    createController,
    listReasons,
    publish: () => publishStatus(ctx, { signal }),
  };
}

describe('publishing the status document', () => {
  it('waits for an accepted commit, then publishes on a change and for a refresh', async () => {
    const { sim, deps, pushed, accept, publish } = setUp();
    await publish();
    expect(pushed).toEqual([]);
    accept();
    await publish();
    await publish();
    expect(pushed).toMatchObject([{ stacks: ['shop'], identity: null }]);
    deps.state.archive.drilledAtMs.put('a'.repeat(64), 1);
    await publish();
    await sim.clock.advance(STATUS_REFRESH_MS);
    await publish();
    const sequences = pushed.map(({ sequence }) => sequence);
    expect(sequences).toHaveLength(3);
    expect(sequences).toEqual([...new Set(sequences)].sort((a, b) => a - b));
  });

  it('marks an unreadable archive store as unknown, and redacts the reason', async () => {
    const { deps, pushed, accept, publish } = setUp();
    accept();
    deps.hide('store is configured');
    await publish();
    expect(pushed).toMatchObject([{ archives: null, problems: [expect.stringContaining('[redacted]')] }]);
  });

  it('reports an outage once, and its end', async () => {
    const { remote, accept, publish, listReasons } = setUp();
    accept();
    remote.beforePush = () => Promise.reject(new Fault('GIT_AUTH', 'denied'));
    for (const _ of [1, 2]) expect((await publish()).failure).not.toBeNull();
    remote.beforePush = async () => {};
    await publish();
    expect(listReasons().sort()).toEqual(['StatusPublishFailed', 'StatusPublished']);
  });

  it('publishes again if another process overtook its push', async () => {
    const { remote, pushed, accept, publish } = setUp();
    accept();
    remote.beforePush = async () => {
      remote.beforePush = async () => {};
      await publish();
    };
    await publish();
    expect(pushed).toHaveLength(3);
    expect(pushed.at(-1)?.sequence).toBe(Math.max(...pushed.map(({ sequence }) => sequence)));
  });

  it('deploys, and stops, while a push hangs', async () => {
    const { sim, deps, remote, createController } = setUp();
    const hanging = Promise.withResolvers<void>();
    remote.beforePush = (cancel) => {
      hanging.resolve();
      return new Promise((_, reject) => cancel.addEventListener('abort', () => reject(cancel.reason)));
    };
    await sim.run(createController().start());
    await sim.run(hanging.promise);
    sim.source.push({ 'shop/compose.yaml': COMPOSE, 'blog/compose.yaml': COMPOSE });
    await expect
      .poll(() => sim.run(sim.clock.sleep(2_000)).then(() => deps.store.applied('blog')), { timeout: 20_000 })
      .not.toBeNull();
  });

  it('publishes at the end of a single pass', async () => {
    const { sim, pushed, createController } = setUp();
    expect(await sim.run(createController().runOnce())).toEqual([]);
    expect(pushed).toMatchObject([{ stacks: ['shop'] }]);
  });

  it('only warns if the push after `reconcile` fails', async () => {
    const { sim, deps, remote, listReasons } = setUp();
    remote.beforePush = () => Promise.reject(new Fault('GIT_AUTH', 'denied'));
    const call = { signal, stop: signal, trigger: 'cli', note: () => {}, onPreview: () => {} };
    const { result } = await sim.run(new App(deps).deployments.reconcile({ wait: false, timeoutMs: 1_000 }, call));
    expect(result).toMatchObject({ runs: [{ outcome: 'succeeded' }] });
    expect(listReasons()).toEqual(['StatusPublishFailed']);
  });

  it('drops the oldest entries to fit, and counts them', async () => {
    const { pushed, accept, publish } = setUp();
    accept();
    await publish();
    const receipts = Array.from({ length: 100 }, (_, index) => ({ id: `r${index}`, claimedAtMs: 100 - index }));
    const bytes = fitStatusDocument({ ...pushed[0]!, receipts }, 1_000);
    const fitted = parse(bytes);
    expect(bytes.length).toBeLessThanOrEqual(1_000);
    expect(fitted.receipts[0]?.id).toBe('r0');
    expect(fitted.receipts).toEqual(receipts.slice(0, 100 - fitted.omitted.receipts));
  });

  it.each([
    ['https://example.org/fleet.git', { sshKeyFile: '/key' }],
    ['git@example.org:fleet.git', { passwordFile: '/token' }],
    ['/srv/fleet.git', { sshKeyFile: '/key' }],
    ['https://example.org/fleet.git', { username: 'bot' }],
  ])('refuses a credential that %s would not use', (url, status) => {
    expect(() => parseStatus({ url, status })).toThrow(UsageError);
  });
});
