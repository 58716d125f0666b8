// What an operator can rely on in an incident: where a rollback goes, what it gets past, and how its failure is told.
import { describe, expect, it, onTestFinished } from 'vitest';
import { migrateRows } from '../../src/bootstrap/migrate-rows.ts';
import { createRestoredHold } from '../../src/operations/reconcile/request-holds.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { named, sweep } from '../sweep.ts';
import { declare, READY } from './node-fleet.ts';
import { NotifyFleet } from './notifications/notify-fleet.ts';
import { ROLLED_BACK } from './release-fleet.ts';

const FAILED = 'False RollbackFailed';
const FREEZE = 'windows: [{ deny: "0 * * * *", duration: 2h }]';
const AUTOMATIC = 'onFailure: rollback';
const OLD = 'windlass-test/busybox:1';
const NEW = 'windlass-test/busybox:2';

class Incident extends NotifyFleet {
  readonly receiver = this.addReceiver('all');

  static open(): Incident {
    const incident = new Incident();
    onTestFinished(() => incident.dispose());
    return incident;
  }

  declare(services: object, settings = ''): string {
    return this.push(declare('shop', settings, JSON.stringify({ services })));
  }

  async deploy(services: object, settings = '', state = READY): Promise<string> {
    const isFirst = this.readReady('shop') === undefined;
    const commit = this.declare(services, settings);
    if (isFirst) await this.start();
    await this.until({ shop: state });
    return commit;
  }

  async release(...versions: number[]): Promise<string[]> {
    const commits: string[] = [];
    for (const version of versions) commits.push(await this.deploy({ app: app(version) }));
    return commits;
  }

  run(...args: string[]) {
    return this.sim.run(windlass(this.sim, args));
  }

  rollBack(...flags: string[]) {
    return this.run('rollback', 'shop', '--yes', ...flags);
  }

  readApplied(): string | undefined {
    return this.sim.deps.store.applied('shop')?.revision;
  }

  /** Every container of this image fails from now on, like a version that cannot work with the newer data. */
  breakImage(image: string): void {
    this.sim.world.setBehaviour(image, { kind: 'exit', code: 1, afterMs: 0 });
  }

  async waitForAlert(title: string) {
    await this.wait(5_000);
    return this.receiver.delivered.find((message) => message.title === title);
  }
}

const app = (version: number, rest: object = {}) => ({
  image: 'windlass-test/web:1',
  environment: { VERSION: `${version}` },
  ...rest,
});

describe('the target of a rollback', () => {
  it.each([
    ['waits for the end of a freeze', { app: app(3) }, FREEZE, 'False OutsideWindow'],
    ['cannot be loaded', { app: app(3) }, 'typo: true', 'False InvalidSpec'],
    ['cannot be resolved', { app: app(3, { depends_on: ['absent'] }) }, '', 'False InvalidSpec'],
  ])('is the version before the running one while a commit %s', async (_, services, settings, state) => {
    const incident = Incident.open();
    const [first] = await incident.release(1, 2);
    await incident.deploy(services, settings, state);
    expect(await incident.rollBack()).toMatchObject({ code: 0 });
    expect(incident.readApplied()).toBe(first);
    incident.declare({ app: app(4) });
    await incident.until({ shop: READY });
  });

  it.each([
    ['with its list of versions', false],
    ['from the state of an earlier release', true],
  ])('goes further back each time, and never to a rejected version: %s', async (_, isOlderState) => {
    const incident = Incident.open();
    const commits = await incident.release(3, 1, 2, 3);
    for (const expected of [commits[2], commits[1]]) {
      if (isOlderState) {
        const { deps } = incident.sim;
        deps.state.stack.deployedVersions.delete('shop');
        // The migration refuses to run beside the simulator's version 0.0.0.
        const { heartbeat } = deps.state.controller;
        heartbeat.put({ ...heartbeat.get()!, version: '0.8.0' });
        migrateRows(deps);
      }
      expect(await incident.rollBack()).toMatchObject({ code: 0 });
      expect(incident.readApplied()).toBe(expected);
    }
    expect(await incident.rollBack()).toMatchObject({ code: 3 });
    await incident.release(4);
    await incident.rollBack();
    expect(incident.readApplied()).toBe(commits[1]);
  });
});

describe('a rollback that fails', () => {
  it('says so, does not return to the rejected version, and is followed by one that goes further', async () => {
    const incident = Incident.open();
    const first = await incident.deploy({ app: app(1) }, AUTOMATIC);
    await incident.deploy({ app: app(2, { image: OLD, command: 'sleep 99999' }) }, AUTOMATIC);
    await incident.deploy({ app: app(3) }, AUTOMATIC);
    incident.breakImage(OLD);
    expect(await incident.rollBack()).toMatchObject({ code: 1 });
    expect(incident.readState('shop')).toBe(FAILED);
    expect(await incident.waitForAlert('shop: rollback failed')).toMatchObject({ level: 'error' });
    expect(incident.readState('shop')).toBe(FAILED);
    expect(await incident.rollBack()).toMatchObject({ code: 0 });
    expect(incident.readApplied()).toBe(first);
  });

  it.each([
    ['shop: rolled back', false],
    ['shop: rollback failed', true],
  ])('names the failed commit and its author in the alert `%s` of an automatic one', async (title, fails) => {
    const incident = Incident.open();
    await incident.deploy({ app: app(1, { image: OLD, command: 'sleep 99999' }) }, AUTOMATIC);
    await incident.stop();
    if (fails) incident.breakImage(OLD);
    const id = incident.declare({ app: app(2, { command: ['sh', '-c', 'exit 1'] }) }, AUTOMATIC);
    incident.push({ 'README.md': 'another commit' });
    await incident.start();
    await incident.until({ shop: fails ? FAILED : ROLLED_BACK });
    const alert = await incident.waitForAlert(title);
    expect(alert?.commit?.id).toBe(id);
    expect(alert?.message).toContain('(Test)');
  });
});

describe("the old version's one-shot", () => {
  const AWAITED = { depends_on: { migrate: { condition: 'service_completed_successfully' } } };
  const migrate = (image: string, rest: object = {}) => ({ image, command: ['sh', '-c', 'exit 0'], ...rest });

  it.each(
    sweep(
      [
        ['that the app waits for', {}, AWAITED, ''],
        ['that restarts after a failure', { restart: 'on-failure' }, AWAITED, ''],
        ['that nothing waits for', { restart: 'no' }, {}, ''],
        [
          'on Swarm',
          { deploy: { mode: 'replicated-job', restart_policy: { condition: 'none' } } },
          {},
          'runtime: swarm',
        ],
      ],
      named('that the app waits for'),
    ),
  )('%s runs again, and its failure is only a warning', async (_, oneShot, dependent, runtime) => {
    const incident = Incident.open();
    const { store } = incident.sim.deps;
    const settings = `${AUTOMATIC}\n${runtime}`;
    const first = await incident.deploy({ migrate: migrate(OLD, oneShot), app: app(1, dependent) }, settings);
    incident.breakImage(OLD);
    const crashing = app(2, { ...dependent, command: ['sh', '-c', 'exit 1'] });
    await incident.deploy({ migrate: migrate(NEW, oneShot), app: crashing }, settings, ROLLED_BACK);
    expect(store.events({ stack: 'shop' })).toContainEqual(
      expect.objectContaining({ reason: 'OneShotFailed', level: 'warning', revision: first }),
    );
    incident.sim.world.clearCalls();
    await incident.wait(120_000);
    expect(incident.sim.world.mutatingCalls()).toEqual([]);
    expect(store.conditions('shop')).toContainEqual(expect.objectContaining({ type: 'Healthy', status: 'True' }));

    await incident.deploy({ migrate: migrate(NEW, oneShot), app: app(3, dependent) }, settings);
    expect(store.applied('shop')?.failedOneShots).toBeUndefined();
    expect(await incident.rollBack()).toMatchObject({ code: 0 });
    expect(incident.readApplied()).toBe(first);
  });

  it('fails a revert in git, whose message names the rollback that gets past it', async () => {
    const incident = Incident.open();
    const old = { migrate: migrate(OLD), app: app(1, AWAITED) };
    const first = await incident.deploy(old);
    await incident.deploy({ migrate: migrate(NEW), app: app(2, AWAITED) });
    incident.breakImage(OLD);
    await incident.deploy(old, '', 'False OneShotFailed');
    expect(incident.readReady('shop')?.message).toContain(`windlass rollback shop --to ${first.slice(0, 12)}`);
    expect(await incident.rollBack()).toMatchObject({ code: 0 });
    expect(incident.readApplied()).toBe(first);
  });

  it('fails a rollback to a commit that was never deployed', async () => {
    const incident = Incident.open();
    const skipped = incident.declare({ migrate: migrate(OLD), app: app(1, AWAITED) });
    await incident.deploy({ migrate: migrate(NEW), app: app(2, AWAITED) });
    incident.breakImage(OLD);
    expect(await incident.rollBack('--to', skipped)).toMatchObject({ code: 1 });
  });
});

describe('a rollback and the hold of a restore', () => {
  /** Earlier releases left the record of a rollback as it was. */
  async function holdAsRestored({ sim }: Incident): Promise<void> {
    const { fleet } = await sim.ctx.reader.read(await sim.source.fetch());
    const whileDeclared = fleet.stacks.get('shop')!.sourceDigest;
    sim.deps.store.putHold('shop', { ...createRestoredHold('archive', sim.clock.nowMs()), whileDeclared });
  }

  it('lets the fix through that ends a later hold, although the rollback was held', async () => {
    const incident = Incident.open();
    await incident.release(1, 2);
    await incident.rollBack('--hold');
    await holdAsRestored(incident);
    const [fix] = await incident.release(3);
    expect(incident.readApplied()).toBe(fix);
    expect(incident.sim.deps.state.stack.rollbacks.get('shop')).toBeNull();
  });

  it('ends an earlier hold at once', async () => {
    const incident = Incident.open();
    const [first] = await incident.release(1, 2);
    await holdAsRestored(incident);
    expect(await incident.rollBack()).toMatchObject({ code: 0 });
    expect(incident.readApplied()).toBe(first);
    expect(incident.sim.deps.store.holds('shop')).toEqual([]);
  });
});
