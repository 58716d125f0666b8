// A stack on one of two simulated nodes, for the tests of moves and recoveries.
import { afterEach, expect } from 'vitest';
import { applyPlan } from '../../../src/app/deployments/apply-plan.ts';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { executeRequestOperation, planRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import { acceptRevision } from '../../../src/operations/source/accept-revision.ts';
import type { RequestOperation } from '../../../src/state/records/request-intent.ts';
import { CrashingProcess, crashPoints, never, RestoreWorld } from '../../sim/restore-world.ts';

export const COMPOSE = `services:
  db:
    image: windlass-test/busybox:1
    restart: always
    environment: { PASSWORD: $PASSWORD }
    healthcheck: { test: [CMD, "true"] }
    volumes: [data:/data]
volumes: { data: {} }
`;
export const STACK = `apiVersion: windlass/v1
kind: Stack
vars: { PASSWORD: "@secret(20,hex)!" }
backup: { schedule: "0 3 * * *" }
`;
export const declare = (node: string, compose = COMPOSE) => ({
  'stacks/shop/compose.yaml': compose,
  'stacks/shop/stack.yaml': `${STACK}node: ${node}\n`,
});
export const NODES = ['a', 'b'] as const;
/** In a full sweep, `WINDLASS_TEST_EVERY_CRASH=1` interrupts the move at every engine call and state write. */
const STRIDE = process.env['WINDLASS_TEST_EVERY_CRASH'] ? 1 : 23;
/** `WINDLASS_TEST_CRASH_OFFSET`, from 0 to 22, selects another sample of the points. */
const OFFSET = Number(process.env['WINDLASS_TEST_CRASH_OFFSET'] ?? 0);

const fleets: Fleet[] = [];
afterEach(() => {
  for (const { world } of fleets.splice(0)) world.dispose();
});

/** Two nodes, and a client that writes a row to any running copy before every engine call and state write. */
export class Fleet {
  readonly world = new RestoreWorld();
  readonly rows: string[] = [];
  mostWriters = 0;

  static async deploy(): Promise<Fleet> {
    const fleet = new Fleet();
    fleets.push(fleet);
    const { world } = fleet;
    for (const node of NODES) world.addNode(node);
    await fleet.push(declare('a'));
    const outcome = await world.sim.apply();
    expect([...outcome!.failures.values()].map(String)).toEqual([]);
    fleet.write();
    return fleet;
  }

  async push(files: Record<string, string>): Promise<void> {
    const { sim, ctx } = this.world;
    sim.source.push(files);
    await sim.run(acceptRevision(ctx.deps, await sim.source.fetch()));
  }

  /** Unlike `sim.apply`, this evaluates each stack on its own node, where its data is. */
  async apply(): Promise<void> {
    const { sim, ctx } = this.world;
    await sim.run(applyPlan(ctx, await sim.run(createPlan(ctx)), { trigger: 'test', prune: false }));
  }

  engine = (node: string) => this.world.node(node).world;
  listRunning = () =>
    NODES.filter((node) =>
      this.engine(node)
        .containersOf('shop')
        .some(({ state }) => state === 'running'),
    );
  readRows = (node: string) => this.world.readMount('shop-db-1', '/data', node).split(' ').filter(Boolean);

  write(): void {
    const running = this.listRunning();
    this.mostWriters = Math.max(this.mostWriters, running.length);
    for (const node of running) {
      const { data } = this.world.node(node);
      const [mount] = this.engine(node).containersOf('shop')[0]!.spec.mounts;
      this.rows.push(`${node}${this.rows.length}`);
      data.set(mount!.name, `${data.get(mount!.name) ?? ''} ${this.rows.at(-1)}`);
    }
  }

  /** As at boot, the engine starts every container with `restart: always`, even a stopped one. */
  reboot(node: string): void {
    for (const { id, state, resources } of this.engine(node).containersOf('shop'))
      if (state === 'exited' && resources.restart === 'always') this.engine(node).start(id);
    this.write();
  }

  tryPlan(request: Record<string, unknown>) {
    const full = { apiVersion: 'windlass/v1', reason: 'test', expires: '2100-01-01T00:00:00Z', ...request };
    return this.world.sim.run(planRequestOperation(this.world.ctx, full as Request, never));
  }

  async plan(request: Record<string, unknown> = MOVE): Promise<RequestOperation> {
    const result = await this.tryPlan(request);
    if (result.kind === 'wait') throw new Error(result.why);
    return result.work;
  }

  /** Runs or resumes the request in a new process. */
  run(work: RequestOperation, process = new CrashingProcess(), onCall: (call: number) => void = () => {}, id = 'q1') {
    process.onMutation = () => {
      this.write();
      onCall(process.calls);
    };
    this.world.restart(process);
    return this.world.sim.run(executeRequestOperation(this.world.ctx, id, work, { signal: never }));
  }

  expectOnlyOn(node: string, context = ''): void {
    expect({ context, running: this.listRunning(), writers: this.mostWriters, rows: this.readRows(node) }).toEqual({
      context,
      running: [node],
      writers: 1,
      rows: this.rows,
    });
  }
}

export const MOVE = { kind: 'Move', stack: 'shop@a', node: 'b' };

export async function listInterruptionPoints(prepare: (fleet: Fleet) => void): Promise<readonly number[]> {
  const fleet = await Fleet.deploy();
  prepare(fleet);
  const counting = new CrashingProcess();
  await fleet.run(await fleet.plan(), counting).catch(() => {});
  return samplePoints(counting);
}

export const samplePoints = ({ callLog }: CrashingProcess): readonly number[] =>
  STRIDE === 1
    ? callLog.map((_, index) => index + 1)
    : crashPoints(callLog).filter((_, index) => index % STRIDE === OFFSET);

export const breakTarget = (fleet: Fleet): void => fleet.engine('b').setBehaviour('shop/db', { kind: 'unhealthy' });

export const backUp = async ({ world }: Fleet) =>
  (await world.sim.run(backup(world.ctx, 'shop@a', { signal: never }))).archive;

export async function loseNode() {
  const fleet = await Fleet.deploy();
  const { archive } = await fleet.world.sim.run(backup(fleet.world.ctx, 'shop@a', { signal: never }));
  fleet.engine('a').setReachable(false);
  return { fleet, work: await fleet.plan({ kind: 'Recover', stacks: ['shop@a'], archive, node: 'b' }) };
}
