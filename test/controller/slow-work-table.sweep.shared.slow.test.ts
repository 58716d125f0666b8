// Crosses each slow activity with each thing that can arrive while it runs. The slow activity never ends by itself.

import { describe, expect, it } from 'vitest';
import { notifyController } from '../../src/app/system/controller-link.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { createSubject } from '../../src/operations/rehearse/plan-update.ts';
import { rehearse } from '../../src/operations/rehearse/rehearse.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import { named, sweep } from '../sweep.ts';
import { type SlowStep, SlowWorkFleet, stack } from './slow-work-fleet.ts';

/** Long enough for any arrival that does not wait. */
const PATIENCE_MS = 15_000;
const SLOT_MS = Date.UTC(2026, 0, 1, 0, 30);

interface SlowActivity {
  readonly settings?: string;
  readonly step?: SlowStep;
  readonly start: (fleet: SlowWorkFleet) => unknown;
  /** By default, whether the work has reached its slow step. */
  readonly hasBegun?: (fleet: SlowWorkFleet) => unknown;
  /** Its entry in the history, if it has one. */
  readonly operation?: string;
}

const backup = {
  operation: 'backup',
  start: (fleet: SlowWorkFleet) => fleet.start(fleet.commands.backups.create({ stack }, fleet.call)),
};
const inHook = (phase: string): SlowActivity => ({
  ...backup,
  settings: `hooks: { ${phase}: [{ job: report }] }`,
  hasBegun: ({ sim }) => sim.world.containersOf(stack).some(({ name }) => name.includes('report')),
});

const ACTIVITIES: Record<string, SlowActivity> = {
  'backup, pre hook': inHook('pre_backup'),
  'backup, copying': { ...backup, step: 'copy' },
  'backup, db stopped': { ...backup, step: 'read' },
  'backup, storing': { ...backup, step: 'store', hasBegun: ({ status }) => status.activities[0]?.isStoring },
  'backup, post hook': inHook('post_backup'),
  'backup of a deploy': {
    operation: 'backup',
    step: 'copy',
    settings: 'safeUpdates: true',
    start: (fleet) => fleet.release(9),
  },
  replication: { step: 'replicate', start: () => {} },
  drill: {
    operation: 'drill',
    step: 'write',
    start: (fleet) => fleet.start(fleet.commands.backups.drill({ stack }, fleet.call)),
  },
  'rehearsal by hand': {
    operation: 'rehearsal',
    step: 'write',
    start(fleet) {
      const { head } = fleet.sim.source;
      const subject = fleet.release(9);
      fleet.sim.source.head = head;
      const ctx = new OperationContext(fleet.openProcess('rehearsal'));
      const options = { signal: fleet.call.signal, trigger: 'cli', turn: 'wait' } as const;
      fleet.start(rehearse(ctx, createSubject(ctx, stack, subject), options));
    },
  },
  'rehearsal of a deploy': {
    operation: 'rehearsal',
    step: 'write',
    settings: 'hooks: { pre_update: [{ rehearse: true }] }',
    start: (fleet) => fleet.release(9),
  },
  job: {
    operation: 'job',
    start: (fleet) => fleet.start(fleet.commands.jobs.run({ stack, job: 'report' }, fleet.call)),
    hasBegun: ({ status }) => status.activities.length > 0,
  },
  'closed window': {
    settings: 'windows: [{ deny: "0 0 * * *", duration: 23h }]',
    start: (fleet) => fleet.release(9),
    hasBegun: ({ status }) => status.reason === 'OutsideWindow',
  },
};

interface Arrival {
  /** Runs before the slow activity starts. */
  readonly prepare?: (fleet: SlowWorkFleet) => unknown;
  /** Returns the test of whether it has taken effect. */
  readonly arrive: (fleet: SlowWorkFleet) => (() => unknown) | Promise<() => unknown>;
}

/** A command that has to wait fails with LOCK_HELD, and says since when the work in its way has been running. */
function runCommand(fleet: SlowWorkFleet, command: Promise<unknown>): () => boolean {
  let ending: { readonly error?: unknown } | undefined;
  fleet.start(command).then(
    () => (ending = {}),
    (error: unknown) => (ending = { error }),
  );
  return () => {
    if (ending?.error)
      expect(ending.error).toMatchObject({ code: 'LOCK_HELD', message: expect.stringContaining(' since 2026-') });
    return ending !== undefined && !ending.error;
  };
}

function release(fleet: SlowWorkFleet): () => boolean {
  fleet.release(3);
  return () => fleet.runs(3);
}

const ARRIVALS: Record<string, Arrival> = {
  crash: {
    arrive(fleet) {
      fleet.sim.world.crash('shop-web-1');
      return () => fleet.getContainer('web')?.state === 'running';
    },
  },
  fix: {
    async prepare(fleet) {
      fleet.sim.world.setHealth('shop-web-1', 'unhealthy');
      await fleet.until(() => fleet.status.reason === 'Unhealthy');
    },
    arrive: release,
  },
  commit: { arrive: release },
  rollback: {
    arrive(fleet) {
      fleet.start(fleet.commands.deployments.rollback({ stack }, fleet.call));
      return () => fleet.runs(1);
    },
  },
  restart: {
    arrive: (fleet) => runCommand(fleet, fleet.commands.stacks.restart({ stack, service: 'web' }, fleet.call)),
  },
  slot: {
    prepare: ({ sim }) => sim.clock.jump(SLOT_MS - 60_000),
    async arrive(fleet) {
      await fleet.until(() => fleet.sim.clock.nowMs() > SLOT_MS);
      return () => fleet.listRuns('job').some(({ job, outcome }) => job === 'tick' && outcome === 'succeeded');
    },
  },
  restore: {
    async arrive(fleet) {
      const ctx = new OperationContext(fleet.openProcess('request'));
      const { signal } = fleet.call;
      const { plan } = await fleet.sim.run(planRestore(ctx, { stack, archive: fleet.archive }, signal));
      return runCommand(
        fleet,
        restore(ctx, plan, { signal, backup: fleet.world.backup }).then(() => notifyController(ctx, stack)),
      );
    },
  },
  cancel: { arrive: (fleet) => runCommand(fleet, fleet.commands.stacks.cancel({ stack }, fleet.call)) },
};

/**
 * One column for each arrival, in the order of `ARRIVALS`. The sign says who goes first: with `=` the arrival runs beside
 * the slow work, with `!` it ends that work, and with `.` it waits. The word is the reason that `windlass get` then shows.
 *
 * A commit ends the backup or rehearsal of an earlier deploy, but then waits for its own, which is just as slow.
 */
const EXPECTED = `
  backup, pre hook       =Succeeded     !Succeeded     .WaitingForBackup  !RolledBack  !Succeeded     .Succeeded     .Succeeded    !Succeeded
  backup, copying        =Succeeded     !Succeeded     .WaitingForBackup  !RolledBack  !Succeeded     .Succeeded     .Succeeded    !Succeeded
  backup, db stopped     =BackingUp     !Succeeded     .WaitingForBackup  !RolledBack  !Succeeded     .BackingUp     .BackingUp    !Succeeded
  backup, storing        =Succeeded     =Succeeded     =Succeeded         =RolledBack  =Succeeded     =Succeeded     =Held         !Succeeded
  backup, post hook      =Succeeded     !Succeeded     .WaitingForBackup  !RolledBack  !Succeeded     .Succeeded     .Succeeded    !Succeeded
  backup of a deploy     =Progressing   .Superseded    .Progressing       !RolledBack  .Progressing   .Progressing   .Progressing  !Succeeded
  replication            =Succeeded     =Succeeded     =Succeeded         =RolledBack  =Succeeded     =Succeeded     =Held         =Succeeded
  drill                  =Succeeded     =Succeeded     =Succeeded         =RolledBack  =Succeeded     =Succeeded     =Held         !Succeeded
  rehearsal by hand      =Succeeded     =Succeeded     =Succeeded         =RolledBack  =Succeeded     =Succeeded     =Held         !Succeeded
  rehearsal of a deploy  =Progressing   .Superseded    .Progressing       !RolledBack  =Progressing   =Progressing   .Progressing  !RehearsalInconclusive
  job                    =Succeeded     =Succeeded     .WaitingForJob     =RolledBack  =Succeeded     =Succeeded     .Succeeded    !Succeeded
  closed window          =OutsideWindow .OutsideWindow .OutsideWindow     =RolledBack  =OutsideWindow =OutsideWindow =Held         =OutsideWindow
`;
const ROWS = EXPECTED.trim()
  .split('\n')
  .map((line) => line.trim().split(/ +(?=[=!.])/))
  .map(([name = '', ...cells]) => ({ name, cells }));

it('covers every slow activity and every arrival', () => {
  expect(ROWS.map(({ name }) => name)).toEqual(Object.keys(ACTIVITIES));
  for (const { cells } of ROWS) expect(cells).toHaveLength(Object.keys(ARRIVALS).length);
});

/** CI runs these cells, which include each arrival, and the rollback of every other row. */
const SAMPLED_CELLS: Record<string, readonly string[]> = {
  'backup, pre hook': ['cancel'],
  'backup, copying': ['commit'],
  'backup, db stopped': ['crash', 'rollback', 'restore'],
  'backup, storing': ['restore'],
  'backup, post hook': ['fix'],
  drill: ['restart'],
  job: ['slot'],
};

describe.each(ROWS)('during $name', ({ name, cells }) => {
  const columns = Object.keys(ARRIVALS).map((arrival, index) => [arrival, cells[index]]);
  const sampled = sweep(columns, named(...(SAMPLED_CELLS[name] ?? ['rollback'])));
  it.each(sampled)('a %s: %s', async (arrival, cell) => {
    const { settings, step = null, start, hasBegun = ({ isHanging }) => isHanging, operation } = ACTIVITIES[name];
    const { prepare, arrive } = ARRIVALS[arrival];
    const fleet = await SlowWorkFleet.deploy(settings);
    fleet.slowStep = step;
    await fleet.startController();
    await prepare?.(fleet);
    start(fleet);
    await fleet.until(() => hasBegun(fleet));
    const [slow] = operation ? fleet.listRuns(operation) : [];

    const hasGoneFirst = await fleet.within(PATIENCE_MS, await arrive(fleet));
    const outcome = slow && fleet.listRuns(slow.operation).find(({ id }) => id === slow.id)?.outcome;
    const sign = !hasGoneFirst ? '.' : outcome === 'cancelled' ? '!' : '=';
    // A backup that starts over stops the database again.
    if (sign === '!') fleet.slowStep = null;
    await fleet.within(PATIENCE_MS, () => fleet.status.reason === cell.slice(1));

    expect(`${sign}${fleet.status.reason}`).toBe(cell);
    if (slow && sign === '=') expect(outcome).toBe('running');
    if (slow && sign !== '!') expect(fleet.status.activities).toMatchObject([{ kind: operation }]);
    if (cell.startsWith('.Waiting')) expect(fleet.status.message).toContain(' since 2026-');
  });
});
