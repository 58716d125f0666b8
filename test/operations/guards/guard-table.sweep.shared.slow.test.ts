// Tries every operation in every blocking state, through the services of the CLI and the API and under the controller.
// The states have no holds unless they consist of one, so that only a blocker can refuse an operation.

import { describe, expect, it, onTestFinished } from 'vitest';
import { openLedger } from '../../../src/adapters/sqlite/ledger.ts';
import { App } from '../../../src/app/app.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { Fault, ignoreCodes } from '../../../src/core/fault.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { deploy } from '../../../src/operations/deploy/deploy.ts';
import { repairDrift } from '../../../src/operations/deploy/run-heal.ts';
import { BLOCKING_STATES } from '../../../src/operations/guards/blocking-states.ts';
import { BLOCKED_BY } from '../../../src/operations/guards/find-blocker.ts';
import { reserveRemedyTurn } from '../../../src/operations/guards/remedy-turn.ts';
import { withStackAccess } from '../../../src/operations/guards/with-stack-run.ts';
import { runJob } from '../../../src/operations/jobs/run-job.ts';
import { markReplaced } from '../../../src/operations/lifecycle/replaced-copies.ts';
import { toActivityId } from '../../../src/state/records/activity.ts';
import { leaseName } from '../../../src/state/stack-lease.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { sweep } from '../../sweep.ts';

const stack = 'shop';
const { signal } = QUIET_CALL;
const CALL = { ...QUIET_CALL, onPreview: () => {}, confirm: async () => {} };
const compose = (image: string): string =>
  `services: { web: { image: "windlass-test/${image}", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n`;
const FILES = {
  'shop/compose.yaml': compose('busybox:1'),
  'shop/stack.yaml':
    'apiVersion: windlass/v1\nkind: Stack\nhooks: { test: [{ sleep: 1s }] }\nbackup: { schedule: "* * * * *" }\n',
  'shop/work.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: sleep 40\n',
  'shop/say.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: echo\n',
  'blog/compose.yaml': 'services: { web: { image: windlass-test/busybox:1 } }\n',
};

class Fleet {
  readonly sim = new SimEnvironment();
  readonly ledger = openLedger({ directory: this.sim.dir, fleet: 'f' });
  readonly requests = new Map<string, string>();
  hasLedger = true;

  static async deploy(): Promise<Fleet> {
    const fleet = new Fleet();
    onTestFinished(() => {
      fleet.ledger.close();
      fleet.sim.dispose();
    });
    new SimArchives(fleet.sim).volumes.set('shop_data', { file: 'orders' });
    fleet.sim.source.push(FILES);
    await fleet.sim.run(fleet.apply());
    return fleet;
  }

  get deps() {
    const ledger = { ...this.ledger, snapshot: (id: string) => ({ state: this.requests.get(id) }) };
    const settings = { ...this.sim.deps.settings, pruneLimit: 1 };
    return { ...this.sim.deps, settings, trust: this.hasLedger ? { deploy: 'none', ledger } : null };
  }

  get app(): App {
    return new App(this.deps);
  }

  get ctx(): OperationContext {
    return new OperationContext(this.deps);
  }

  get containers() {
    return this.sim.world.containersOf(stack).filter(({ name }) => !name.includes('-job-'));
  }

  storeRequest(state: string, operation: string, plan: object): void {
    this.requests.set('q1', state);
    this.deps.state.request.intents.put('q1', { operation, plan: { archive: null, ...plan } });
  }

  async apply(): Promise<void> {
    const { result } = await this.app.deployments.apply({ stacks: [], prune: true }, CALL);
    const failure = result.failures[stack];
    if (failure) throw new Fault(failure.code, failure.message);
  }

  async evaluate() {
    return (await this.sim.evaluate()).find(({ name }) => name === stack);
  }

  async runController(ms: number): Promise<void> {
    const controller = new Controller({ deps: this.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    await controller.start();
    await this.sim.clock.sleep(ms);
    await controller.stop();
  }

  hasRun(operation: string): boolean {
    return this.deps.store.runs({ stack }).some((run) => run.operation === operation && run.outcome === 'succeeded');
  }
}

const STATES: Record<string, (fleet: Fleet) => unknown> = {
  none: () => {},
  'never claimed': (fleet) => fleet.storeRequest('scheduled', 'move', { stack, target: 'store' }),
  'cloned from': (fleet) => fleet.storeRequest('executing', 'clone', { stack, target: 'store' }),
  claim: (fleet) => fleet.storeRequest('claimed', 'restore', { stack, target: stack }),
  'claim, no ledger'(fleet) {
    fleet.storeRequest('claimed', 'restore', { stack, target: stack });
    fleet.hasLedger = false;
  },
  restore({ deps: { state } }) {
    const plan = { stack, target: stack, archive: 'a' };
    state.request.restores.put('r1', { id: 'r1', plan, phase: 'staged', startedAtMs: 1, endedAtMs: 0 });
    // The controller must not resume this incomplete record.
    state.runningRestores.add('r1');
  },
  move: (fleet) => fleet.storeRequest('executing', 'move', { stack, target: 'store' }),
  'stopped-for-move'(fleet) {
    fleet.requests.set('q1', 'indeterminate');
    fleet.deps.state.stack.moveMarkers.put(stack, { move: 'q1', starts: {} });
  },
  replaced: ({ deps }) => markReplaced(deps, stack, 'blog', 'moved'),
  'replacement-pending'({ deps }) {
    deps.state.archive.syntheticCommits.put('c', { stack: 'store' });
    deps.store.putApplied({ ...deps.store.applied('blog'), stack: 'store', revision: 'c', prune: false });
    markReplaced(deps, stack, 'store', 'moved');
  },
  switch: ({ deps }) =>
    deps.state.request.switchLocks.put('r1', { restore: 'r1', stack: 'x', dependents: [], locations: ['shop_data'] }),
  'switch, dependent': ({ deps }) =>
    deps.state.request.switchLocks.put('r1', { restore: 'r1', stack: 'x', dependents: [stack], locations: [] }),
  async job({ sim, ctx }) {
    const detach = AbortSignal.abort();
    await expect(sim.run(runJob(ctx, stack, 'work', { signal, detach, trigger: 'test' }))).rejects.toMatchObject({
      code: 'CANCELLED',
    });
  },
};

/** These block only scheduled jobs. */
const UNSETTLED_STATES: typeof STATES = {
  'half-deployed': ({ deps }) =>
    deps.store.putAttempt({ stack, operation: 'update', touched: true, completedPhases: [], lastFault: null }),
  'unfinished-work': ({ deps }) => deps.state.stack.quiesced.put(stack, [{ id: 'gone', how: 'stop' }]),
};

const runElsewhere =
  (slot: string, activity: object) =>
  ({ deps: { store, state, clock } }: Fleet): void => {
    const id = toActivityId(stack, slot);
    store.acquire(leaseName(id), 'another process', 60_000, clock.nowMs());
    state.activity.records.put(id, { id, instance: 'i', stack, trigger: 'cli', sinceMs: 0, ...activity });
  };
const BESIDE_BACKUP = ['abandon', 'heal', 'repair', 'resume', 'deploy-step', 'backup-step', 'drill'];
const allBut = (...blocked: string[]) => Object.keys(BLOCKED_BY).filter((row) => !blocked.includes(row));

/** Each with the rows that get access. test/controller/slow-work-table.sweep.shared.slow.test.ts runs the real operations. */
const ACTIVITY_STATES: Record<string, [(fleet: Fleet) => void, readonly string[]]> = {
  backup: [runElsewhere('backup', { kind: 'backup', isInTheWay: true }), BESIDE_BACKUP],
  'stopped-for-backup': [
    runElsewhere('backup', { kind: 'backup', isInTheWay: true, stopped: ['web'] }),
    BESIDE_BACKUP.filter((row) => row !== 'heal' && row !== 'repair'),
  ],
  storing: [runElsewhere('backup', { kind: 'backup', isStoring: true }), allBut('backup')],
  rehearsal: [
    runElsewhere('rehearsal-step', { kind: 'rehearsal', isInTheWay: true }),
    allBut('deploy', 'prune', 'revert', 'heal', 'scale', 'resolve-files', 'restore'),
  ],
  drill: [runElsewhere('drill', { kind: 'drill' }), allBut()],
  client: [
    ({ deps: { state, clock } }) => {
      const restore = { id: 'r1', plan: { target: 'db' }, endedAtMs: 0 };
      state.request.restores.put('r1', restore);
      state.stack.clientStops.put(stack, { restores: ['r1'], containers: [] });
      void clock.sleep(60_000).then(() => state.request.restores.put('r1', { ...restore, endedAtMs: 1 }));
    },
    ['abandon', 'resume', 'resolve-files', 'restore', 'deploy-step', 'backup-step', 'drill', 'crash-recovery'],
  ],
  remedy: [({ deps }) => reserveRemedyTurn(deps, stack), allBut('backup')],
};

interface Attempt {
  readonly prepare?: (fleet: Fleet) => unknown;
  readonly run: (fleet: Fleet) => Promise<unknown>;
  /** Whether the operation took effect. By default, whether it returned. */
  readonly isDone?: (fleet: Fleet) => boolean;
}

const update = {
  prepare: ({ sim }: Fleet) => sim.source.push({ 'shop/compose.yaml': compose('busybox:2') }),
  isDone: ({ containers }: Fleet) => containers[0].spec.image.endsWith(':2'),
};
const drift = {
  prepare: ({ sim }: Fleet) => sim.world.kill('shop-web-1'),
  isDone: ({ containers }: Fleet) => containers[0].state === 'running',
};
const removal = {
  prepare: ({ sim }: Fleet) => sim.source.push({ shop: null }),
  isDone: ({ containers }: Fleet) => containers.length === 0,
};
const suspend = ({ app }: Fleet) => app.stacks.suspend({ stack, reason: 'test', untilMs: 0 });
const suspension = {
  prepare: suspend,
  isDone: ({ deps }: Fleet) => deps.store.holds(stack).every(({ kind }) => kind !== 'suspended'),
};
const changeRunState = (action: string) => (fleet: Fleet) => fleet.app.stacks.changeRunState({ stack, action }, CALL);
const deployEvaluated = (options: object) => async (fleet: Fleet) => {
  const stacks = [await fleet.evaluate()];
  const { failures } = await deploy({ ctx: fleet.ctx, stacks, layers: [[stack]], trigger: 'test', ...options });
  if (failures.has(stack)) throw failures.get(stack);
};
const passGate = (operation: string) => ({
  run: ({ deps }: Fleet) => withStackAccess(deps, [{ operation, stack }], { signal }, async () => {}),
});

/** The word before a colon is the row of the product's table. */
const OPERATIONS: Record<string, Attempt> = {
  'deploy: apply': { ...update, run: (fleet) => fleet.apply() },
  'deploy: reconcile': {
    ...update,
    run: ({ app }) =>
      app.deployments.reconcile({ wait: false, timeoutMs: 1_000 }, { ...QUIET_CALL, onPreview: () => {} }),
  },
  'deploy: rollback': {
    async prepare(fleet) {
      update.prepare(fleet);
      await fleet.apply();
    },
    run: ({ app }) => app.deployments.rollback({ stack }, CALL),
    isDone: (fleet) => !update.isDone(fleet),
  },
  'deploy: controller': { ...update, run: (fleet) => fleet.runController(10_000) },
  'deploy: planned earlier': { ...update, run: deployEvaluated({}) },
  'heal: apply': { ...drift, run: (fleet) => fleet.apply() },
  'heal: controller': { ...drift, run: (fleet) => fleet.runController(10_000) },
  repair: {
    ...drift,
    async run(fleet) {
      const options = { signal, superseded: signal, trigger: 'test' };
      const { fault } = await repairDrift(fleet.ctx, await fleet.evaluate(), options);
      if (fault) throw fault;
    },
  },
  'prune: apply': { ...removal, run: (fleet) => fleet.apply() },
  'prune: named': {
    ...removal,
    async run({ app }) {
      const { digest } = (await app.deployments.previewPrune({ stacks: [stack] })).result;
      const { details } = await app.deployments.prune({ stacks: [stack], digest }, CALL);
      if (details.has(stack)) throw details.get(stack);
    },
  },
  'prune: controller': { ...removal, run: (fleet) => fleet.runController(10_000) },
  'start: start': { ...drift, run: changeRunState('start') },
  'start: restart': { run: changeRunState('restart') },
  stop: { run: changeRunState('stop'), isDone: (fleet) => !drift.isDone(fleet) },
  scale: {
    prepare: suspend,
    run: ({ app }) => app.stacks.scale({ stack, replicas: { web: 2 } }, CALL),
    isDone: ({ containers }) => containers.length === 2,
  },
  hooks: { run: ({ app }) => app.hooks.run({ stack, phase: 'test' }, CALL), isDone: (fleet) => fleet.hasRun('test') },
  job: { run: ({ app }) => app.jobs.run({ stack, job: 'work' }, CALL) },
  'scheduled-job': { run: ({ ctx }) => runJob(ctx, stack, 'say', { signal, trigger: 'schedule' }) },
  'backup: command': {
    run: ({ app }) => app.backups.create({ stack }, CALL),
    isDone: (fleet) => fleet.hasRun('backup'),
  },
  'backup: controller': {
    prepare: ({ deps }) => deps.state.stack.backupSchedules.put(stack, { schedule: '* * * * *', sinceMs: 0 }),
    run: (fleet) => fleet.runController(35_000),
    isDone: (fleet) => fleet.hasRun('backup'),
  },
  'resume: command': { ...suspension, run: ({ app }) => app.stacks.resume({ stack }) },
  'resume: API': { ...suspension, run: ({ app }) => app.serving.resume({ stack }) },
  'resolve-files': { run: ({ app }) => app.deployments.resolveFiles({ stack, side: 'git', paths: [] }, CALL) },
  'deploy-step': { ...update, run: deployEvaluated({ operation: 'restore' }) },
  'backup-step': { run: ({ ctx }) => backup(ctx, stack, { signal, isNested: true }) },
  // These need archives, stored plans or an unfinished deploy, which their own tests provide.
  abandon: passGate('abandon'),
  revert: passGate('revert'),
  restore: passGate('restore'),
  drill: passGate('drill'),
  'crash-recovery': passGate('crash-recovery'),
};

/**
 * One column for each state, in the order of `STATES`.
 * `.` runs, `h` is left held or waiting, `L` fails with LOCK_HELD, and `U` with USAGE.
 */
const EXPECTED = `
  deploy: apply            . . .  h h  h  h h  h h  L L  .
  deploy: reconcile        . . .  h h  h  h h  h h  h L  .
  deploy: rollback         . . .  h h  L  h h  h h  h L  .
  deploy: controller       . . .  h h  h  h h  h h  h h  h
  deploy: planned earlier  . . .  L L  L  L L  U U  L L  L
  heal: apply              . . .  . .  h  h h  h h  L L  .
  heal: controller         . . .  . .  h  h h  h h  h h  .
  repair                   . . .  . .  L  L L  U U  L L  .
  prune: apply             . . .  L L  L  L .  . .  . L  .
  prune: named             . . .  L L  L  L .  . .  . L  L
  prune: controller        . . .  h h  h  h .  . .  . h  h
  start: start             . . .  . .  L  L L  U U  . L  .
  start: restart           . . .  . .  L  L L  U U  . L  .
  stop                     . . .  . .  L  . .  . .  . L  .
  scale                    . . .  . .  L  L L  U U  . L  .
  hooks                    . . .  . .  L  L L  U U  . L  .
  job                      . . .  L L  L  L L  U U  L L  .
  scheduled-job            . . .  L L  L  L L  U U  L L  .
  backup: command          . . .  . .  L  L L  . .  L L  .
  backup: controller       . . .  . .  h  h h  . .  h h  h
  resume: command          . . .  . .  L  L .  . U  . .  .
  resume: API              . . .  . .  L  L L  L L  . .  .
  resolve-files            . . .  . .  L  . .  . .  . L  .
  deploy-step              . . .  . .  .  . .  . .  L L  .
  backup-step              . . .  . .  .  . L  . .  L .  .
  abandon                  . . .  L L  .  L .  . .  . L  .
  revert                   . . .  . .  L  L L  U U  . L  .
  restore                  . . .  . .  L  . .  . .  . L  L
  drill                    . . .  . .  .  . .  . .  . L  .
  crash-recovery           . . .  . .  .  . .  . .  . L  .
`;
const ROWS = EXPECTED.trim()
  .split('\n')
  .map((line) => line.trim().split(/ {2,}/))
  .map(([name, ...cells]) => ({ name, cells: cells.join(' ').split(' ') }));
const CODES = { L: 'LOCK_HELD', U: 'USAGE' };

it('covers every operation and every blocking state', () => {
  expect(ROWS.map(({ name }) => name)).toEqual(Object.keys(OPERATIONS));
  expect(new Set(ROWS.map(({ name }) => name.split(':')[0]))).toEqual(new Set(Object.keys(BLOCKED_BY)));
  expect(Object.keys({ ...STATES, ...UNSETTLED_STATES, ...ACTIVITY_STATES })).toEqual(
    expect.arrayContaining(Object.keys(BLOCKING_STATES)),
  );
  for (const { cells } of ROWS) expect(cells).toHaveLength(Object.keys(STATES).length);
});

it.each(Object.keys(UNSETTLED_STATES))('keeps a scheduled job out in state %s, but not a manual one', async (state) => {
  const fleet = await Fleet.deploy();
  UNSETTLED_STATES[state](fleet);
  const run = (trigger: string) => fleet.sim.run(runJob(fleet.ctx, stack, 'say', { signal, trigger }));
  await expect(run('schedule')).rejects.toMatchObject({ code: 'LOCK_HELD' });
  expect(await run('cli')).toMatchObject({ outcome: 'succeeded' });
});

describe.each(ROWS)('$name', ({ name, cells }) => {
  const columns = Object.keys(STATES).map((state, index) => [state, cells[index]]);
  // The sample has every cell that blocks the operation. Of those that let it run, it has a third, which shifts by row.
  const row = Object.keys(OPERATIONS).indexOf(name);
  const sampled = sweep(columns, ([, cell], index) => cell !== '.' || (row + index) % 3 === 0);
  it.each(sampled)('in state %s: %s', async (state, cell) => {
    const { prepare, run, isDone } = OPERATIONS[name];
    const fleet = await Fleet.deploy();
    await fleet.sim.run(Promise.resolve(prepare?.(fleet)));
    await STATES[state](fleet);
    const error = await fleet.sim.run(run(fleet)).then(
      () => undefined,
      (thrown) => thrown,
    );
    if (error !== undefined && !(error instanceof Fault)) throw error;
    expect({ code: error?.code, isDone: isDone?.(fleet) ?? !error }).toEqual({
      code: CODES[cell],
      isDone: cell === '.',
    });
  });
});

it.each(Object.keys(ACTIVITY_STATES))(
  'admits only some operations in state %s, until it has expired',
  async (state) => {
    const [enter, admitted] = ACTIVITY_STATES[state];
    const fleet = await Fleet.deploy();
    const listAdmitted = async (): Promise<readonly string[]> => {
      const rows: string[] = [];
      for (const row of Object.keys(BLOCKED_BY))
        if (
          await passGate(row)
            .run(fleet)
            .then(() => true, ignoreCodes('LOCK_HELD'))
        )
          rows.push(row);
      return rows;
    };
    enter(fleet);
    expect(await listAdmitted()).toEqual(admitted);
    await fleet.sim.clock.advance(61_000);
    expect(await listAdmitted()).toEqual(allBut());
  },
);
