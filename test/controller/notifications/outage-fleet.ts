// A fleet with one stack of two services on either runtime, and the ways in which one of them can fail.
import { expect } from 'vitest';
import { Controller } from '../../../src/controller/controller.ts';
import type { Notification } from '../../../src/core/notify/notification.ts';
import type { Hold } from '../../../src/core/state/applied.ts';
import type { Receiver } from '../../../src/ports/receiver.ts';
import type { Behaviour } from '../../sim/docker/behaviour.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

export type Runtime = 'compose' | 'swarm';

export class OutageFleet {
  readonly sim = new SimEnvironment();
  readonly runtime: Runtime;
  readonly messages: Notification[] = [];
  overrides: object = {};
  #taken = 0;
  #controller: Controller | null = null;

  constructor(runtime: Runtime = 'compose') {
    this.runtime = runtime;
  }

  declare = (name: string, image: string) => ({
    [`stacks/${name}/compose.yaml`]: `services: { web: { image: "windlass-test/${image}" } }`,
  });

  shop({
    version = 1,
    side = 1,
    settings = '',
    web = 'restart: unless-stopped, healthcheck: { test: [CMD, "true"] }',
  } = {}) {
    const fields = this.runtime === 'swarm' ? web.replace('restart: unless-stopped, ', '') : web;
    return {
      'stacks/shop/compose.yaml': `services:
  web: { image: "windlass-test/web:${version}", ${fields} }
  side: { image: "windlass-test/web:${side}" }`,
      'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nruntime: ${this.runtime}\n${settings}\n`,
    };
  }

  push = (files: Record<string, string | null>) => this.sim.source.push(files);

  create(): Controller {
    const send: Receiver['send'] = async (notification) => {
      this.messages.push(notification);
      return { outcome: 'delivered' };
    };
    const deps = { ...this.sim.deps, receivers: [{ name: 'all', kind: 'webhook' as const, send }], ...this.overrides };
    this.#controller = new Controller({ deps, pollMs: 5_000, intervalMs: 1e9, log: () => {} });
    return this.#controller;
  }

  async install(files = this.shop()): Promise<void> {
    this.push(files);
    await this.sim.run(this.create().start());
    await this.until(() => this.readReady()?.status === 'True');
    await this.pass(3_000);
    this.#taken = this.messages.length;
  }

  async stop(): Promise<void> {
    if (this.#controller) await this.sim.run(this.#controller.stop());
    this.#controller = null;
  }

  /** Also reopens the state, so that nothing in memory survives. */
  async restart(): Promise<void> {
    await this.stop();
    this.sim.crash();
    await this.sim.run(this.create().start());
  }

  async dispose(): Promise<void> {
    await this.stop();
    this.sim.dispose();
  }

  pass(ms: number): Promise<void> {
    return this.sim.clock.advance(ms);
  }

  async until(isDone: () => unknown, limitMs = 600_000): Promise<void> {
    for (let waitedMs = 0; waitedMs < limitMs && !isDone(); waitedMs += 1_000) await this.pass(1_000);
    expect(Boolean(isDone()), JSON.stringify(this.sim.deps.store.conditions('shop'))).toBe(true);
  }

  async untilRecovered(): Promise<void> {
    await this.until(() => !this.readHealthy()?.message.includes('service web'));
    await this.until(() => !this.sim.deps.state.stack.health.get('shop')?.isOnProbation);
    await this.pass(30_000);
  }

  async change(files: Record<string, string>, ...reasons: string[]): Promise<string> {
    const commit = this.push(files);
    await this.until(() => this.readReady()?.revision === commit && reasons.includes(this.readReady()?.reason ?? ''));
    return commit;
  }

  async hold(hold: Pick<Hold, 'kind' | 'because'>, state: string): Promise<void> {
    this.sim.deps.store.putHold('shop', { ...hold, reason: 'a test', sinceMs: 0, untilMs: 0, service: '' });
    await this.sim.run(this.#controller!.resync('hold'));
    await this.until(() => `${this.readReady()?.status} ${this.readReady()?.reason}` === state);
  }

  #read = (type: string) => this.sim.deps.store.conditions('shop').find((condition) => condition.type === type);
  readReady = () => this.#read('Ready');
  readHealthy = () => this.#read('Healthy');

  /** Returns the messages about the stack since the last call. */
  take(): Notification[] {
    const messages = this.messages.slice(this.#taken);
    this.#taken = this.messages.length;
    return messages.filter(({ stack }) => stack === 'shop');
  }

  /** The first call after a change of state also drops the message about that state. */
  takeOutages(): string[] {
    const isFirst = !this.#hasTaken;
    this.#hasTaken = true;
    return this.take()
      .filter(({ topic }) => !isFirst || topic === 'health')
      .map(({ status }) => status);
  }
  #hasTaken = false;

  /** Gives the service `web` a behaviour, and ends its process so that it takes effect. */
  relaunch(behaviour: Behaviour | null, exitCode = 1): void {
    const { world } = this.sim;
    world.setBehaviour('shop/web', behaviour);
    if (this.runtime === 'compose') world.crash('shop-web-1', exitCode);
    else for (const task of world.swarm.liveTasks('shop_web')) world.swarm.crashTask(task, exitCode);
  }
}

interface Failure {
  begin(fleet: OutageFleet): unknown;
  end(fleet: OutageFleet): unknown;
  /** The controller restarts during the outage. */
  readonly restarts?: true;
}

const behave = (behaviour: Behaviour): Failure => ({
  begin: (fleet) => fleet.relaunch(behaviour),
  end: (fleet) => fleet.sim.world.setBehaviour('shop/web', null),
});

const CRASHES = {
  'crashes at once': behave({ kind: 'exit', code: 1, afterMs: 100 }),
  'crashes every 13 s': { ...behave({ kind: 'exit', code: 137, afterMs: 13_000 }), restarts: true },
} satisfies Record<string, Failure>;

export const FAILURES: Record<Runtime, Record<string, Failure>> = {
  compose: {
    'fails its health check': {
      begin: ({ sim }) => sim.world.setHealth('shop-web-1', 'unhealthy'),
      end: ({ sim }) => sim.world.setHealth('shop-web-1', 'healthy'),
      restarts: true,
    },
    ...CRASHES,
    'is stopped and cannot start': {
      begin({ sim: { world } }) {
        world.setBehaviour('shop/web', { kind: 'refuse', message: 'no such device' });
        world.stop('shop-web-1');
      },
      end({ sim: { world } }) {
        world.setBehaviour('shop/web', null);
        world.start('shop-web-1');
      },
    },
  },
  swarm: {
    'fails its health check': behave({ kind: 'unhealthy', afterMs: 3_000 }),
    ...CRASHES,
    'is rejected by its node': behave({ kind: 'refuse', message: 'no such device' }),
    'has no node': {
      begin: ({ sim: { world } }) =>
        world.swarm.setNodeState(world.swarm.nodes[0]?.Description?.Hostname ?? '', 'down'),
      end: ({ sim: { world } }) => world.swarm.setNodeState(world.swarm.nodes[0]?.Description?.Hostname ?? '', 'ready'),
    },
  },
};
