// Pins the order of the engine calls and state writes of each kind of heal, with and without a crash.
// After a change that is meant to alter that order, run this file with `--update` and review the files in heal-traces/.
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import type { Attempt } from '../../src/core/state/applied.ts';
import type { Condition } from '../../src/core/status/condition.ts';
import type { RunRecord, StackEvent } from '../../src/core/status/event.ts';
import { healDeployedDuring } from '../../src/operations/deploy/watch-services.ts';
import { withLeases } from '../../src/operations/guards/with-leases.ts';
import { createRestoredHold } from '../../src/operations/reconcile/request-holds.ts';
import type { EvaluatedStack } from '../../src/operations/resolve/evaluated-stack.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { createRestoreRecord } from '../../src/operations/restore/restore-record.ts';
import type { DatabaseUpgrade } from '../../src/state/records/restore-plan.ts';
import { openSimContainerEngine } from '../sim/docker/container-engine.ts';
import { never } from '../sim/restore-world.ts';
import { type SelectWrite, Trace } from '../sim/trace.ts';
import { ControllerProcess } from '../simulation/controller-process.ts';
import { everyNth, sweep } from '../sweep.ts';
import { compose, type SlowStep, SlowWorkFleet, stack } from './slow-work-fleet.ts';

// A killed controller must not go on renewing its leases.
beforeEach(() => void vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] }));
afterEach(() => void vi.useRealTimers());

/** Shows what a heal reads or writes. A status or an attempt is shown only when it changes. */
function selectHeals(): SelectWrite {
  const shown = new Map<string, string>();
  const ifChanged = (kind: string, text: string): string | null => {
    const isSame = text === shown.get(kind);
    shown.set(kind, text);
    return isSame ? null : text;
  };
  return ({ method, key, value }) => {
    if (/^(heals|stopped-at)\//.test(key)) return value ? Object.keys(value).length : '';
    if (/Hold$|Applied$/.test(method)) return '';
    if (key !== stack) return null;
    if (/Attempt$/.test(method)) {
      const attempt = value as Attempt | undefined;
      return ifChanged('attempt', [attempt?.operation, attempt?.lastFault?.code].join(' ').trim());
    }
    if (method === 'appendEvent') return (value as StackEvent).reason;
    if (method === 'putRun') {
      const { operation, outcome, changes } = value as RunRecord;
      const repairs = operation === 'heal' ? changes.map((change) => change.replace(/ \(.*/, '')) : [];
      return ifChanged('run', [operation, outcome, ...repairs].join(', '));
    }
    if (method !== 'putConditions') return null;
    const conditions = (value as Condition[]).filter(({ type }) => type === 'Ready' || type === 'Drifted');
    return ifChanged('status', conditions.map(({ type, reason }) => `${type} ${reason}`).join(', '));
  };
}

/** A trace that tells a listener about each line. */
class WatchedTrace extends Trace {
  onLine: (line: string) => void = () => {};

  override note(line: string): void {
    super.note(line);
    this.onLine(line);
  }
}

/** The stack of `SlowWorkFleet`, with a controller that can be killed. */
class Shop {
  readonly fleet: SlowWorkFleet;
  readonly #owners: string[] = [];
  #process: ControllerProcess | null = null;
  #trace: WatchedTrace | null = null;
  readonly #crash: RegExp | null;
  hasCrashed = false;

  constructor(fleet: SlowWorkFleet, crash: RegExp | null) {
    this.fleet = fleet;
    this.#crash = crash;
    onTestFinished(() => this.kill());
  }

  get text(): string {
    return this.#trace?.text ?? '';
  }

  startController(): void {
    const { sim } = this.fleet;
    const owner = `controller-${this.#owners.length}`;
    const ended = [...this.#owners];
    this.#owners.push(owner);
    const deps = this.fleet.openProcess(owner);
    const settings = { ...deps.settings, hasEnded: (other: string) => ended.includes(other) };
    this.#process = new ControllerProcess({
      sim,
      owner,
      discardedStore: new Proxy(sim.deps.store, { get: () => () => null }),
      log() {},
      deps: { ...deps, store: sim.deps.store, engine: openSimContainerEngine(sim.world), settings },
    });
  }

  kill(): void {
    this.#process?.kill('by the test');
  }

  async start(reason = 'Succeeded'): Promise<void> {
    this.startController();
    await this.fleet.sim.run(this.fleet.sim.clock.sleep(1_000));
    await this.until(reason);
  }

  until(reason: string): Promise<void> {
    return this.fleet.until(() => this.fleet.status.reason === reason);
  }

  /** Starts the controller, and returns when `begin` has led to a step that hangs. */
  async hangIn(step: SlowStep, begin: () => unknown): Promise<void> {
    await this.start();
    this.fleet.slowStep = step;
    begin();
    await this.fleet.until(() => this.fleet.isHanging);
  }

  push(text: string, settings?: string): void {
    const declared = { 'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${settings}\n` };
    this.fleet.sim.source.push({ 'shop/compose.yaml': text, ...(settings === undefined ? {} : declared) });
  }

  /** Does these things to containers, such as `crash web`, and records what follows. A killed controller is replaced. */
  async disturb(actions: string, seconds = 10): Promise<void> {
    const { sim } = this.fleet;
    const trace = this.#trace ?? this.#startTrace();
    trace.note(`> ${actions}, and wait ${seconds} s`);
    for (const action of actions.split(', ')) {
      const [verb, service] = action.split(' ') as ['crash' | 'stop' | 'remove' | 'do', string];
      if (verb !== 'do') sim.world[verb](`shop-${service}-1`);
    }
    for (let second = 0; second < seconds; second++) {
      await sim.run(sim.clock.sleep(1_000));
      if (this.#process?.isAlive) continue;
      trace.note('crash');
      this.startController();
    }
    trace.noteEngines();
  }

  #startTrace(): WatchedTrace {
    const trace = new WatchedTrace(this.fleet.sim, selectHeals());
    trace.note(this.#crash ? `# with a crash after ${this.#crash}` : '# without a crash');
    trace.onLine = (line) => {
      if (this.hasCrashed || !this.#crash?.test(line)) return;
      this.hasCrashed = true;
      this.#process?.killAfter(0);
    };
    this.#trace = trace;
    return trace;
  }
}

const GATE = 'hooks: { pre_update: [{ rehearse: true }] }';
const LONG_HOOK = 'hooks: { pre_update: [{ job: short }] }';
const GRACE = 'healStoppedAfter: 15s';
const toBroken = (text: string): string => text.replace('web:1",', 'web:1", command: [sh, -c, "exit 1"],');
const toMigrated = (version: number, script: string): string => `services:
  db: { image: "windlass-test/busybox:1", volumes: ["data:/data"], environment: { VERSION: "${version}" } }
  migrate: { image: "windlass-test/busybox:1", command: [sh, -c, "${script}"], depends_on: [db] }
  web:
    image: "windlass-test/web:1"
    environment: { VERSION: "${version}" }
    depends_on: { migrate: { condition: service_completed_successfully } }
volumes: { data: {} }
`;
const isInHook = ({ fleet }: Shop): boolean =>
  fleet.sim.world.containersOf(stack).some(({ name, state }) => name.includes('-short-') && state === 'running');
const holdAsRestored = ({ fleet: { sim } }: Shop): void =>
  sim.deps.store.putHold(stack, createRestoredHold('0123456789ab', sim.clock.nowMs()));

/** Returns at the start of a long backoff. */
async function failHeals(shop: Shop): Promise<void> {
  const { fleet } = shop;
  await shop.start();
  fleet.sim.world.setBehaviour('shop/web', { kind: 'refuse', message: 'cannot start' });
  fleet.sim.world.crash('shop-web-1');
  await fleet.until(() => fleet.listRuns('heal').filter(({ outcome }) => outcome === 'failed').length === 5);
}

/** Each row has the stack's settings, and the story that leads to the heal. */
const KINDS: readonly (readonly [string, string, (shop: Shop) => Promise<void>])[] = [
  [
    'ordinary',
    '',
    async (shop) => {
      await shop.start();
      await shop.disturb('crash db, remove web');
    },
  ],
  [
    'beside-stop',
    GRACE,
    async (shop) => {
      await shop.start();
      await shop.disturb('stop db, crash web');
      await shop.disturb('do nothing');
    },
  ],
  [
    'beside-backup',
    '',
    async (shop) => {
      const { fleet } = shop;
      await shop.hangIn('read', () => fleet.start(fleet.commands.backups.create({ stack }, fleet.call)));
      await shop.disturb('crash web');
      await shop.disturb('remove web');
    },
  ],
  [
    'beside-rehearsal',
    GATE,
    async (shop) => {
      const { fleet } = shop;
      fleet.slowStep = 'write';
      fleet.release(3);
      fleet.start(fleet.commands.deployments.apply({ stacks: [], prune: false }, fleet.call));
      await fleet.until(() => fleet.isHanging);
      await shop.start('Progressing');
      await shop.disturb('remove web');
    },
  ],
  [
    'beside-lost-data',
    '',
    async (shop) => {
      const { world } = shop.fleet.sim;
      world.remove('shop-db-1');
      world.engine.removeVolume('shop_data');
      shop.push('services: [');
      await shop.start('InvalidSpec');
      await shop.disturb('crash web');
    },
  ],
  [
    'restored',
    '',
    async (shop) => {
      holdAsRestored(shop);
      shop.fleet.release(3);
      await shop.start('Held');
      await shop.disturb('remove web');
    },
  ],
  [
    'before-new-values',
    '',
    async (shop) => {
      const { sim, world } = shop.fleet;
      world.secrets.set('fleet smtp', 'first-value');
      shop.push(compose(2).replace('VERSION: "2"', 'SMTP: $SMTP'), `${GRACE}\nvars: { SMTP: "ref+vault://smtp" }`);
      await sim.apply();
      holdAsRestored(shop);
      world.secrets.set('fleet smtp', 'second-value');
      await shop.start('Held');
      await shop.disturb('crash web, stop db', 20);
      await shop.disturb('remove web');
    },
  ],
  [
    'after-failed-heal',
    '',
    async (shop) => {
      await failHeals(shop);
      await shop.disturb('crash db', 4);
    },
  ],
  [
    'after-failed-heal-and-stop',
    'healStoppedAfter: 3s',
    async (shop) => {
      await failHeals(shop);
      await shop.disturb('stop db', 6);
    },
  ],
  [
    'after-failed-deploy',
    '',
    async (shop) => {
      const { fleet } = shop;
      shop.push(toBroken(compose(3)), 'onFailure: hold');
      shop.startController();
      await fleet.until(() => fleet.listRuns('deploy').filter(({ outcome }) => outcome === 'failed').length === 5);
      await shop.disturb('remove db', 4);
    },
  ],
  [
    'after-failed-migration',
    '',
    async (shop) => {
      shop.push(toMigrated(2, 'true'), GRACE);
      await shop.fleet.sim.apply();
      shop.push(toMigrated(3, 'exit 1'), `${GRACE}\nonFailure: hold`);
      await shop.start('OneShotFailed');
      await shop.disturb('crash db, crash web');
      await shop.disturb('stop web', 20);
      await shop.disturb('remove db');
      await shop.disturb('remove web');
    },
  ],
  [
    'during-hook',
    LONG_HOOK,
    async (shop) => {
      shop.fleet.release(3);
      shop.startController();
      await shop.fleet.until(() => isInHook(shop));
      await shop.disturb('crash db, crash web', 6);
      await shop.disturb('stop db', 6);
    },
  ],
  [
    'during-resumed-hook',
    LONG_HOOK,
    async (shop) => {
      shop.fleet.release(3);
      shop.startController();
      await shop.fleet.until(() => isInHook(shop));
      shop.kill();
      await shop.disturb('remove db, crash web');
    },
  ],
  [
    'during-rehearsal',
    `${GATE}\n${GRACE}`,
    async (shop) => {
      await shop.hangIn('write', () => shop.fleet.release(3));
      await shop.disturb('remove web');
      await shop.disturb('stop db', 20);
    },
  ],
  [
    'during-rehearsal-with-holds',
    GATE,
    async (shop) => {
      const { deps, clock } = shop.fleet.sim;
      await shop.hangIn('write', () => shop.fleet.release(3));
      const hold = { reason: 'test', sinceMs: clock.nowMs(), service: '' };
      deps.store.putHold(stack, { ...hold, kind: 'stopped', untilMs: clock.nowMs() + 1_000 });
      deps.store.putHold(stack, { ...hold, kind: 'held', untilMs: 0 });
      await shop.disturb('crash web', 6);
      deps.store.deleteHold(stack, 'held', '');
      await shop.disturb('do nothing', 6);
    },
  ],
  [
    'during-rehearsal-with-new-settings',
    `${GATE}\n${GRACE}\ndrift: warn`,
    async (shop) => {
      await shop.hangIn('write', () => shop.push(compose(3), `${GATE}\nhealStoppedAfter: 0s`));
      await shop.disturb('stop web', 6);
    },
  ],
  [
    'during-update-backup',
    'safeUpdates: when-possible',
    async (shop) => {
      await shop.hangIn('copy', () => shop.fleet.release(3));
      await shop.disturb('crash web');
    },
  ],
];

/** A crash follows the record of the heal's run, or its first change to a container. */
const CRASHES: readonly RegExp[] = [/"heal, running/, /^engine (start|up) /];

describe('the trace of a heal', { timeout: 300_000 }, () => {
  it.each(sweep(KINDS, everyNth(3)))('is unchanged for %s', async (name, settings, tell) => {
    const traces: string[] = [];
    // A heal during a step has no run of its own.
    for (const crash of [null, ...CRASHES.slice(name.startsWith('during-') ? 1 : 0)]) {
      const shop = new Shop(await SlowWorkFleet.deploy(settings), crash);
      await tell(shop);
      shop.kill();
      expect(shop.hasCrashed, shop.text).toBe(crash !== null);
      traces.push(shop.text);
    }
    await expect(traces.join('\n')).toMatchFileSnapshot(`heal-traces/${name}.txt`);
  });

  it('is unchanged for during-upgrade', async () => {
    const traces: string[] = [];
    for (const crash of [null, /^engine up /]) {
      const fleet = await SlowWorkFleet.deploy();
      const { sim, world, archive } = fleet;
      const planned = await sim.run(planRestore(world.ctx, { stack, archive }, never));
      if (planned.kind === 'wait') throw new Error(planned.why);
      const upgrade = { service: 'db', from: 15, to: 18 } as DatabaseUpgrade;
      fleet.release(3);
      const [update] = await sim.evaluate();
      const record = createRestoreRecord(sim.deps, 'upgrade', { ...planned.plan, upgrade }, []);
      sim.deps.state.request.restores.put(record.id, record);
      sim.world.remove('shop-web-1');
      const trace = new Trace(sim, selectHeals());
      const progress = { signal: never, note() {} };
      const takeArchive = () => sim.clock.sleep(10_000);
      const heal = () =>
        healDeployedDuring(world.ctx, update as EvaluatedStack, 'safety-archive', progress, takeArchive);
      const run = () => sim.run(withLeases(world.ctx.deps, [stack], { signal: never }, heal));
      trace.note(crash ? `# with a crash after ${crash}` : '# without a crash');
      if (crash) await trace.crashAfter(world, crash, run);
      await run();
      trace.noteEngines();
      traces.push(trace.text);
    }
    await expect(traces.join('\n')).toMatchFileSnapshot('heal-traces/during-upgrade.txt');
  });
});
