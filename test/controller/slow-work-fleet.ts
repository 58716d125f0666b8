// A controller with one stack, and a second process for commands. Each slow step can be made to hang until it is cancelled.

import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { App } from '../../src/app/app.ts';
import { summarizeStacks } from '../../src/app/stacks/status.ts';
import { Controller } from '../../src/controller/controller.ts';
import type { Dependencies } from '../../src/operations/dependencies.ts';
import type { Payloads } from '../../src/ports/payloads.ts';
import { findLease } from '../../src/state/stack-lease.ts';
import { State } from '../../src/state/state.ts';
import { QUIET_CALL } from '../app/quiet-call.ts';
import { RestoreWorld } from '../sim/restore-world.ts';

export const stack = 'shop';
const HEAD = 'apiVersion: windlass/v1\n';

/** `copy` is the copy that a backup takes in advance, and `write` fills the volume of a drill or rehearsal. */
export type SlowStep = 'copy' | 'read' | 'store' | 'write' | 'replicate';

/** A backup stops `db`, which has the data, and leaves `web` running. A new label alone would skip the gate. */
export const compose = (version: number): string => `services:
  web: { image: "windlass-test/web:1", labels: { version: "${version}" }, environment: { VERSION: "${version}" }, healthcheck: { test: [CMD, "true"] } }
  db: { image: "windlass-test/busybox:1", volumes: ["data:/data"] }
volumes: { data: {} }
`;

export class SlowWorkFleet {
  readonly world = new RestoreWorld();
  readonly sim = this.world.sim;
  readonly #stores: { close(): void }[] = [];
  readonly #end = new AbortController();
  readonly call = {
    ...QUIET_CALL,
    signal: this.#end.signal,
    stop: this.#end.signal,
    onPreview() {},
    onItem() {},
    async confirm() {},
  };
  /** The step that hangs, and whether any work has reached it. */
  slowStep: SlowStep | null = null;
  isHanging = false;
  /** The services of a process other than the controller. */
  readonly commands = this.openApp('command');
  readonly #started: Promise<unknown>[] = [];
  #controller: Controller | null = null;
  archive = '';

  /** Deploys version 1, backs it up, and deploys version 2 with these settings. */
  static async deploy(settings = ''): Promise<SlowWorkFleet> {
    const fleet = new SlowWorkFleet();
    const { sim, world } = fleet;
    onTestFinished(() => fleet.#dispose());
    sim.source.push({
      'shop/compose.yaml': compose(1),
      'shop/stack.yaml': `${HEAD}kind: Stack\n`,
      'shop/tick.job.yaml': `${HEAD}kind: Job\nservice: db\nscript: "true"\nschedule: "30 0 * * *"\n`,
      'shop/report.job.yaml': `${HEAD}kind: Job\nservice: db\nscript: sleep infinity\nmanual: true\ntimeout: 10h\n`,
      'shop/short.job.yaml': `${HEAD}kind: Job\nservice: db\nscript: sleep 25\n`,
      'shop/tidy.job.yaml': `${HEAD}kind: Job\nservice: web\nscript: "true"\n`,
    });
    await sim.apply();
    world.data.set('shop_data', 'rows');
    fleet.archive = (await sim.run(fleet.commands.backups.create({ stack }, fleet.call))).archive;
    sim.source.push({ 'shop/compose.yaml': compose(2), 'shop/stack.yaml': `${HEAD}kind: Stack\n${settings}\n` });
    await sim.run(fleet.commands.deployments.apply({ stacks: [], prune: false }, fleet.call));
    return fleet;
  }

  openProcess(owner: string): Dependencies {
    const { deps } = this.sim;
    const ownStore = openStore({ directory: this.sim.dir });
    this.#stores.push(ownStore);
    const payloads = this.#slowDown(deps.payloads!);
    const store = new DirStore({ directory: join(this.sim.dir, 'replica') });
    const putBlob = store.putBlob.bind(store);
    store.putBlob = (source, signal, blob) => this.#pass('replicate', signal).then(() => putBlob(source, signal, blob));
    return {
      ...deps,
      payloads,
      nodePorts: new Map([['local', { ...deps.nodePorts!.get('local')!, payloads }]]),
      archives: { ...deps.archives!, replicas: [{ name: 'offsite', store }] },
      store: ownStore,
      state: new State(ownStore),
      settings: { ...deps.settings, owner },
    };
  }

  openApp(owner: string): App {
    return new App(this.openProcess(owner));
  }

  /** Whether any process holds the stack's own lease. */
  get isLocked(): boolean {
    return findLease(this.sim.deps.store, stack) !== undefined;
  }

  async #pass(step: SlowStep, signal?: AbortSignal): Promise<void> {
    while (this.slowStep === step) {
      this.isHanging = true;
      await this.sim.clock.sleep(500, signal);
    }
  }

  #slowDown(payloads: Payloads): Payloads {
    const readAfter = (step: SlowStep, reading: ReturnType<Payloads['read']>, signal: AbortSignal) => {
      const pass = () => this.#pass(step, signal);
      async function* stream(): AsyncGenerator<Uint8Array> {
        await pass();
        yield* reading.stream;
      }
      return { ...reading, stream: stream() };
    };
    return {
      ...payloads,
      read: (source, options) => readAfter('read', payloads.read(source, options), options.signal),
      stage: async (source, options) => {
        await this.#pass('copy', options.signal);
        if (this.slowStep === 'read') return null;
        let copy: ReturnType<Payloads['read']>;
        return {
          sizeBytes: 10,
          async update() {
            copy = payloads.read(source, options);
          },
          read: ({ signal }) => readAfter('store', copy, signal),
          discard: async () => {},
        };
      },
      write: async (open, target, options) => {
        if (JSON.stringify(target).includes('-drill')) await this.#pass('write', options.signal);
        return payloads.write(open, target, options);
      },
    };
  }

  async startController(reason = 'Succeeded'): Promise<void> {
    const deps = this.openProcess('controller');
    this.#controller = new Controller({ deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    await this.sim.run(this.#controller.start());
    await this.until(() => this.status.reason === reason);
  }

  /** Runs a command in the background, until the test ends. */
  start<T>(command: Promise<T>): Promise<T> {
    this.#started.push(command.catch(() => {}));
    return command;
  }

  release(version: number): string {
    return this.sim.source.push({ 'shop/compose.yaml': compose(version) });
  }

  /** Returns whether the condition became true in time. */
  async within(ms: number, isDone: () => unknown): Promise<boolean> {
    const { clock } = this.sim;
    for (const untilMs = clock.nowMs() + ms; !isDone() && clock.nowMs() < untilMs;)
      await this.sim.run(clock.sleep(250));
    return Boolean(isDone());
  }

  async until(isDone: () => unknown): Promise<void> {
    if (!(await this.within(180_000, isDone)))
      throw new Error(`${isDone} stayed false: ${JSON.stringify(this.status)}`);
  }

  /** What `windlass get` shows. */
  get status() {
    const { conditions, activities = [] } = summarizeStacks(this.sim.ctx, [stack])[0]!;
    const { reason, message } = conditions.find(({ type }) => type === 'Ready') ?? {};
    return { reason, message, activities };
  }

  getContainer(service: string) {
    return this.sim.world.containersOf(stack).find(({ name }) => name === `shop-${service}-1`);
  }

  runs(version: number): boolean {
    const web = this.getContainer('web');
    return (
      web?.state === 'running' && web.spec.labels['version'] === String(version) && !this.sim.deps.store.attempt(stack)
    );
  }

  /** Newest first. */
  listRuns(operation: string) {
    return this.sim.deps.store.runs({ stack, withJobs: true }).filter((run) => run.operation === operation);
  }

  async #dispose(): Promise<void> {
    this.#end.abort();
    this.#controller?.abort();
    await this.sim.run(Promise.all([this.#controller?.stop(), ...this.#started]));
    for (const store of this.#stores) store.close();
    this.world.dispose();
  }
}
