// A deployed and archived stack with a real ledger, whose requests are signed and approved without git.
import { hash } from 'node:crypto';
import { onTestFinished } from 'vitest';
import { openLedger } from '../../../src/adapters/sqlite/ledger.ts';
import { formatStatement } from '../../../src/core/trust/statement.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { runRequests } from '../../../src/operations/requests/run-requests.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

export const COMPOSE = `services:
  db: { image: windlass-test/busybox:1, volumes: [rows:/rows] }
  web: { image: windlass-test/busybox:1, volumes: [uploads:/uploads] }
volumes: { rows: {}, uploads: {} }
`;
export const EXPIRES = '2040-01-01T00:00:00Z';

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

/** `trustMock.load` is what the test file's mock of `loadTrustSnapshot` returns. */
export async function setUpRequests(trustMock: { load: () => unknown }) {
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
      const signatures = {
        requester: { oid: id, datedMs, principal: 'anna' },
        approvals: [],
        ignored: [],
        nonces: [id],
      };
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
