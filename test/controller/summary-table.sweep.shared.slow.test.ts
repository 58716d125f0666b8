// Crosses a stack's holds with what git has and with a rollback. In each state the summary must agree with the engine,
// and an operator who does only what its next step says must end with a Ready stack.
import { describe, expect, it, onTestFinished } from 'vitest';
import { previewPlan } from '../../src/app/deployments/preview.ts';
import { getStack } from '../../src/app/stacks/details.ts';
import { findFailingChange, findWaitingChange } from '../../src/app/stacks/failing-change.ts';
import { listStacks } from '../../src/app/stacks/status.ts';
import { findCondition } from '../../src/core/status/condition.ts';
import type { NextStep } from '../../src/core/status/next-step.ts';
import type { StackHold } from '../../src/core/status/stack-holds.ts';
import { createRestoredHold } from '../../src/operations/reconcile/request-holds.ts';
import { resetOneShotAttempts } from '../../src/operations/reconcile/reset-one-shot-attempts.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { everyNth, sweep } from '../sweep.ts';
import { declare, READY } from './node-fleet.ts';
import { NotifyFleet } from './notifications/notify-fleet.ts';
import { compose as gatedCompose, SlowWorkFleet } from './slow-work-fleet.ts';

interface Release {
  readonly number: number;
  readonly defect?: 'crashes' | 'invalid' | undefined;
  readonly volume: string;
  readonly settings: string;
}

const COMMANDS = { works: 'sleep 99999', crashes: 'sleep 1; exit 1', invalid: 'sleep 99999' };

class Incident extends NotifyFleet {
  readonly receiver = this.addReceiver('all');
  release: Release = { number: 0, volume: 'data', settings: '' };
  wasRolledBack = false;
  /** The commit of each release. */
  readonly commits = new Map<number, string>();

  /** Deploys the releases 1 and 2. */
  static async create(): Promise<Incident> {
    const incident = new Incident();
    onTestFinished(() => incident.dispose());
    incident.pushRelease();
    await incident.start();
    await incident.until({ shop: READY });
    incident.pushRelease();
    await incident.until({ shop: READY });
    return incident;
  }

  edit(change: Partial<Release>): string {
    this.release = { ...this.release, ...change };
    const { number, defect, volume, settings } = this.release;
    const web = {
      image: 'windlass-test/busybox:1',
      command: ['sh', '-c', COMMANDS[defect ?? 'works']],
      environment: { RELEASE: String(number) },
      volumes: [`${volume}:/data`],
      ...(defect === 'invalid' && { ports: 'none' }),
    };
    const compose = JSON.stringify({ services: { web }, volumes: { [volume]: {} } });
    return this.push(declare('shop', `onDataLeft: refuse\n${settings}`, compose));
  }

  /** Each release is followed at once by two commits that do not change the stack, and must not be taken for it. */
  pushRelease(change: Partial<Release> = {}): string {
    const number = this.release.number + 1;
    const commit = this.edit({ number, defect: undefined, ...change });
    this.commits.set(number, commit);
    this.push({ 'stacks/shop/README.md': `Release ${number}` });
    this.push(declare('wiki', '', `services: { web: { image: "windlass-test/web:1", hostname: "wiki${number}" } }`));
    return commit;
  }

  settle = (): Promise<void> => this.wait(30_000);

  async run(...args: string[]): Promise<string> {
    const { code, out, err } = await windlass(this.sim, args);
    expect(code, `${args.join(' ')}: ${err}`).toBe(0);
    return out;
  }

  readSummary = async () => (await this.sim.run(getStack(this.sim.ctx, { stack: 'shop' }))).summary;

  /** Returns the commit of the release that the container has. */
  readLiveCommit(): string | undefined {
    const [, number] = JSON.stringify(this.sim.world.container('shop-web-1').spec).match(/RELEASE\W+(\d+)/) ?? [];
    return this.commits.get(Number(number));
  }

  /** Runs the command that the step prints last, or does in git what it says. */
  async follow({ action, help }: NextStep): Promise<void> {
    if (action === 'fix') this.pushRelease();
    else if (action === 'unsuspend') this.edit({ settings: '' });
    else if (action !== 'wait') await this.run(...[...help.matchAll(/`windlass ([^`]+)`/g)][0]![1]!.split(' '));
    await this.settle();
  }

  async followToReady(): Promise<void> {
    const followed: NextStep[] = [];
    for (let step = (await this.readSummary()).nextStep; step; step = (await this.readSummary()).nextStep) {
      followed.push(step);
      expect(followed.length, JSON.stringify(followed)).toBeLessThan(6);
      await this.follow(step);
      // No step may bring a crashing release back.
      if (step.action === 'resume' && this.sim.deps.state.stack.rollbacks.get('shop') === null && this.wasRolledBack)
        expect(this.release.defect).not.toBe('crashes');
    }
    await this.until({ shop: READY });
    const latest = this.commits.get(this.release.number);
    expect(this.readLiveCommit()).toBe(latest);
    expect(await this.readSummary()).toMatchObject({ failed: null, waiting: null, holds: [], problem: null });
  }
}

const HOLDS: Partial<Record<StackHold['kind'] | 'none', (incident: Incident) => unknown>> = {
  none() {},
  suspended: (incident) => incident.run('suspend', 'shop', '--reason', 'looking into it'),
  'suspended-in-git': (incident) => incident.edit({ settings: 'suspend: { reason: looking into it }' }),
  stopped: (incident) => incident.run('stack', 'stop', 'shop'),
  held(incident) {
    const { deps, clock } = incident.sim;
    deps.store.putHold('shop', createRestoredHold('archive', clock.nowMs()));
    incident.push({ 'README.md': 'The fleet' });
  },
};

const PAST = ['healthy', 'failed', 'rolled back', 'rolled back with a hold'] as const;
const PUSHED = ['nothing', 'a valid commit', 'an invalid commit'] as const;

const STATES = Object.keys(HOLDS)
  .flatMap((hold) =>
    PAST.flatMap((past) => PUSHED.map((pushed) => ({ hold: hold as keyof typeof HOLDS, past, pushed }))),
  )
  // A restore replaces a rollback, and the deploy that had failed.
  .filter(({ hold, past }) => hold !== 'held' || past === 'healthy');

async function enter(incident: Incident, past: (typeof PAST)[number]): Promise<string | undefined> {
  if (past === 'healthy') return undefined;
  const broken = incident.pushRelease({ defect: 'crashes' });
  await incident.until({ shop: 'False CrashLoop' });
  if (past === 'failed') return broken;
  await incident.run('rollback', 'shop', '--yes', ...(past === 'rolled back' ? [] : ['--hold']));
  await incident.until({ shop: 'False RolledBack' });
  incident.wasRolledBack = true;
  return broken;
}

it.each(sweep(STATES, everyNth(5)))('hold $hold, $past, then $pushed', async ({ hold, past, pushed }) => {
  const incident = await Incident.create();
  const broken = await enter(incident, past);
  await HOLDS[hold]!(incident);
  await incident.settle();
  const isValid = pushed === 'a valid commit';
  const newest = pushed === 'nothing' ? undefined : incident.pushRelease(isValid ? {} : { defect: 'invalid' });
  await incident.settle();

  const summary = await incident.readSummary();
  // A commit that changes the stack ends the hold of a restore.
  const isDeployed = isValid && (hold === 'none' || hold === 'held') && past !== 'rolled back with a hold';
  expect(summary.running?.commit?.id).toBe(isDeployed ? newest : incident.commits.get(2));
  expect(incident.readLiveCommit()).toBe(summary.running?.isPartlyReplaced ? broken : summary.running?.commit?.id);
  expect(summary.failed?.commit?.id).toBe(isDeployed ? undefined : broken);
  expect(summary.waiting?.commit.id).toBe(isDeployed ? undefined : newest);
  if (summary.waiting) expect(summary.waiting.state).toBe(isValid ? 'valid' : 'invalid');
  const holds = [
    ...(hold === 'none' || isDeployed ? [] : [hold]),
    ...(incident.wasRolledBack && !isDeployed ? ['rollback'] : []),
  ];
  expect(summary.holds.map(({ kind }) => kind)).toEqual(holds);
  expect(summary.nextStep === null).toBe(incident.readState('shop') === READY);
  expect(listStacks(incident.sim.ctx).find(({ name }) => name === 'shop')?.summary.problem).toEqual(summary.problem);
  const shown = await incident.run('get', 'shop');
  for (const text of [summary.nextStep?.help, summary.failed?.commit?.subject, summary.waiting?.commit.subject])
    expect(shown).toContain(text ?? 'shop');

  await incident.followToReady();
});

describe.each(PAST)('after a stack was %s', (past) => {
  it('holds a commit that would leave data behind, until its loss is accepted', async () => {
    const incident = await Incident.create();
    const broken = await enter(incident, past);
    const held = incident.pushRelease({ volume: 'other' });
    await incident.settle();
    const { failed, waiting, holds } = await incident.readSummary();
    expect(failed?.commit?.id).toBe(broken);
    expect(waiting).toMatchObject({ state: 'valid', commit: { id: held } });
    // The start check does not see the commit while the rollback's hold keeps it out.
    expect(holds.some(({ kind }) => kind === 'start-check')).toBe(past !== 'rolled back with a hold');
    await incident.followToReady();
  });
});

it('shows the fix behind a held rollback with its own diff, and the broken commit as the one rolled back', async () => {
  const incident = await Incident.create();
  const broken = await enter(incident, 'rolled back with a hold');
  const fix = incident.pushRelease();
  await incident.settle();
  const { sim } = incident;
  const waiting = await sim.run(findWaitingChange(sim.ctx, { stack: 'shop' }));
  expect(waiting).toMatchObject({ state: 'waiting', commit: { id: fix } });
  expect(waiting?.services?.[0]?.fields).toEqual([{ path: 'environment.RELEASE', before: '2', after: '4' }]);
  const failure = await sim.run(findFailingChange(sim.ctx, { stack: 'shop' }));
  expect(failure).toMatchObject({ state: 'rolled-back', failing: broken, commit: { id: broken } });
  expect((await incident.readSummary()).nextStep?.action).toBe('resume');
});

it('names the breaking commit in the diff and the alert, and not the later ones', async () => {
  const incident = await Incident.create();
  const broken = await enter(incident, 'failed');
  await incident.settle();
  const failure = await incident.sim.run(findFailingChange(incident.sim.ctx, { stack: 'shop' }));
  expect(failure).toMatchObject({ state: 'undeployed', failing: broken, commit: { id: broken } });
  const alert = incident.receiver.delivered.find(({ status }) => status === 'firing');
  expect(alert?.commit?.id).toBe(broken);
  expect(alert?.message).toContain((await incident.readSummary()).nextStep?.help);
});

it('keeps the cause during each retry, also after a commit to another stack', async () => {
  const incident = await Incident.create();
  const broken = await enter(incident, 'failed');
  let retries = 0;
  for (let step = 0; step < 240; step++) {
    if (step === 120) incident.push({ 'README.md': 'The fleet' });
    await incident.wait(250);
    const { summary, conditions } = await incident.sim.run(getStack(incident.sim.ctx, { stack: 'shop' }));
    if (findCondition(conditions, 'Ready')?.reason === 'Progressing') retries++;
    expect(summary.failed?.commit?.id).toBe(broken);
    expect(summary.problem).toMatchObject({ level: 'error', isRetrying: true });
    expect(summary.problem?.message).toContain('web');
  }
  expect(retries).toBeGreaterThan(0);
});

it('says that a stalled hook has given up, or that it is tried again, but never both', async () => {
  const incident = await Incident.create();
  const job = 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: sleep 3; exit 1\n';
  incident.push({ 'stacks/shop/migrate.job.yaml': job });
  incident.pushRelease({ settings: 'oneShotAttempts: 1\nhooks: { pre_update: [{ job: migrate }] }' });
  await incident.settle();
  const stalled = (await incident.readSummary()).problem;
  expect(stalled).toMatchObject({ reason: 'HookFailed', isRetrying: false });
  expect((await incident.readSummary()).nextStep?.help).not.toContain('manual');
  resetOneShotAttempts(incident.sim.deps, 'shop');
  incident.push({ 'README.md': 'The fleet' });
  const seen = new Set<boolean | undefined>();
  for (let step = 0; step < 80; step++) {
    const { problem } = await incident.readSummary();
    seen.add(problem?.isRetrying);
    expect(problem?.message === stalled?.message, problem?.message).toBe(problem?.isRetrying === false);
    await incident.wait(250);
  }
  expect([...seen]).toEqual([true, false]);
});

it('does not call a stack healthy whose first deploy has not succeeded', async () => {
  const incident = await Incident.create();
  const job = 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: exit 1\n';
  const commit = incident.push({
    ...declare('blog', 'hooks: { post_install: [{ job: seed }] }'),
    'stacks/blog/seed.job.yaml': job,
  });
  await incident.until({ blog: 'False HookFailed' });
  const { conditions, summary } = await incident.sim.run(getStack(incident.sim.ctx, { stack: 'blog' }));
  expect(findCondition(conditions, 'Healthy')?.status).toBe('Unknown');
  expect(summary).toMatchObject({ running: null, failed: { commit: { id: commit } }, waiting: null });
});

it('ends the banner of a rollback once a fix is deployed', async () => {
  const incident = await Incident.create();
  await enter(incident, 'rolled back');
  const listRollbacks = async () => (await incident.readSummary()).holds.map(({ rollback }) => rollback);
  expect(await listRollbacks()).toMatchObject([{ isDone: true, isHeld: false }]);
  incident.pushRelease();
  await incident.until({ shop: READY });
  expect(await listRollbacks()).toEqual([]);
});

it.each(sweep(['healthy', 'failed'] as const, everyNth(2)))(
  'does not call a waiting rollback of a %s stack done',
  async (past) => {
    const incident = await Incident.create();
    await enter(incident, past);
    await HOLDS.suspended!(incident);
    await windlass(incident.sim, ['rollback', 'shop', '--yes']);
    await incident.settle();
    const { failed, nextStep } = await incident.readSummary();
    expect(failed?.state).toBe(past === 'failed' ? 'undeployed' : 'rollback-due');
    expect(nextStep?.help).toBe('run `windlass resume shop`; the rollback then runs');
    expect(await incident.run('get', 'shop')).toMatch(
      past === 'failed' ? /^failed /m : /^rejected .*, to be rolled back/m,
    );
    const listReasons = () => incident.sim.deps.store.events({ limit: 200 }).map(({ reason }) => reason);
    expect(listReasons()).not.toContain('RolledBack');
    await incident.run('resume', 'shop');
    for (let step = 0; step < 80; step++) {
      expect((await incident.readSummary()).nextStep?.help ?? '').not.toContain('windlass rollback');
      await incident.wait(250);
    }
    await incident.until({ shop: 'False RolledBack' });
    expect((await incident.readSummary()).failed?.state).toBe('rolled-back');
    expect(listReasons()).toContain('RolledBack');
  },
);

it.each(
  sweep(
    [
      { past: 'rolled back', defect: undefined, isDeployed: true },
      { past: 'rolled back', defect: 'invalid', isDeployed: false },
      { past: 'rolled back with a hold', defect: undefined, isDeployed: false },
    ] as const,
    everyNth(3),
  ),
)('says whether a resume deploys the waiting change: $past, $defect', async ({ past, defect, isDeployed }) => {
  const incident = await Incident.create();
  const { sim } = incident;
  await enter(incident, past);
  await HOLDS.suspended!(incident);
  const commit = incident.pushRelease({ defect });
  await incident.settle();
  const { resume, summary } = await sim.run(getStack(sim.ctx, { stack: 'shop' }));
  expect(resume?.deploys?.id).toBe(isDeployed ? commit : undefined);
  expect(summary.nextStep?.help.includes('is then next')).toBe(isDeployed);
  const { err } = await windlass(sim, ['resume', 'shop']);
  expect(err).toContain(isDeployed ? `${commit.slice(0, 7)} is next` : 'stays rolled back');
  await incident.settle();
  expect(incident.readLiveCommit() === commit).toBe(isDeployed);
});

it('blames no commit and offers no restore for a killed container of a suspended stack without an archive', async () => {
  const incident = await Incident.create();
  await HOLDS.suspended!(incident);
  incident.sim.world.kill('shop-web-1');
  await incident.settle();
  const { problem, nextStep } = await incident.readSummary();
  expect(problem?.condition).toBe('Healthy');
  expect(nextStep?.help).toBe('run `windlass resume shop`; if the stack still fails, push a fix');
  expect(await incident.run('get', 'shop')).not.toMatch(/^ *failed /m);
  await incident.followToReady();
});

it('shows a commit outside its deploy window as waiting', async () => {
  const incident = await Incident.create();
  const commit = incident.pushRelease({ settings: 'windows: [{ allow: "30 0 * * *", duration: 10m }]' });
  await incident.until({ shop: 'False OutsideWindow' });
  expect(await incident.readSummary()).toMatchObject({
    failed: null,
    waiting: { commit: { id: commit } },
    holds: [{ kind: 'window' }],
    nextStep: { action: 'wait' },
  });
});

it.each(sweep(['a fix', 'a revert'], everyNth(2)))(
  'shows the hold of the gate in the summary and the plan, until %s',
  async (cure) => {
    const settings = 'safeUpdates: when-possible';
    const fleet = await SlowWorkFleet.deploy(settings);
    const { sim, commands, call } = fleet;
    await fleet.startController();
    const crashing = gatedCompose(3).replace('environment: {', 'command: [sh, -c, "exit 1"], environment: {');
    const broken = sim.source.push({ 'shop/compose.yaml': crashing });
    await fleet.until(() => fleet.status.reason === 'RehearsalFailed');
    const readSummary = async () => (await sim.run(commands.stacks.get({ stack: 'shop' }, call))).summary;
    expect(await readSummary()).toMatchObject({
      failed: { commit: { id: broken } },
      waiting: null,
      holds: [{ kind: 'gate' }],
      nextStep: { action: 'fix' },
    });
    const failedAtMs = (await readSummary()).problem?.sinceMs;
    await fleet.within(60_000, () => false);
    const unrelated = sim.source.push({ 'README.md': 'The fleet' });
    await fleet.until(() =>
      sim.deps.store
        .conditions('shop')
        .some(({ reason, revision }) => reason === 'RehearsalFailed' && revision === unrelated),
    );
    expect((await readSummary()).problem?.sinceMs).toBe(failedAtMs);
    await fleet.within(60_000, () => false);
    const status = await sim.run(commands.stacks.get({ stack: 'shop' }, call));
    expect(status.attempt?.count).toBe(1);
    const verdicts = sim.deps.store
      .events({ stack: 'shop', limit: 100 })
      .filter(({ reason }) => reason === 'RehearsalFailed');
    expect(verdicts).toHaveLength(1);
    expect(status.lastRun?.revision).toBe(broken);
    expect(sim.deps.store.runs({ stack: 'shop', operations: ['deploy'], outcome: 'failed' })).toHaveLength(1);
    expect(status.rehearsedCommitId).toBe(broken);
    const { details } = await sim.run(previewPlan(sim.ctx, { stacks: [] }));
    expect(details.view.reviews).toMatchObject([{ name: 'shop', risks: [{ kind: 'held' }] }]);
    await sim.run(commands.stacks.suspend({ stack: 'shop', reason: 'not now', untilMs: 0 }, call));
    await fleet.until(() => fleet.status.reason === 'Suspended');
    expect((await sim.run(commands.stacks.get({ stack: 'shop' }, call))).rehearsalNote).toBeUndefined();
    expect((await readSummary()).nextStep?.help).toContain(`commit ${broken.slice(0, 7)}, which has failed before`);
    await sim.run(commands.stacks.resume({ stack: 'shop' }, call));
    await fleet.until(() => fleet.status.reason === 'RehearsalFailed');
    const afterSeq = sim.deps.store.events({ limit: 1 })[0]?.seq ?? 0;
    fleet.release(cure === 'a fix' ? 4 : 2);
    await fleet.until(() => fleet.status.reason === 'Succeeded');
    expect(await readSummary()).toMatchObject({ failed: null, holds: [], nextStep: null });
    const isDeployed = sim.deps.store.events({ afterSeq, limit: 50 }).some(({ reason }) => reason === 'Deployed');
    expect(isDeployed).toBe(cure === 'a fix');
  },
);

it('does not say that a failed rehearsal holds no update while the next one runs', async () => {
  const fleet = await SlowWorkFleet.deploy('safeUpdates: when-possible');
  const { sim, commands, call } = fleet;
  await fleet.startController();
  sim.source.push({
    'shop/compose.yaml': gatedCompose(3).replace('environment: {', 'command: [sh, -c, "exit 1"], environment: {'),
  });
  await fleet.until(() => fleet.status.reason === 'RehearsalFailed');
  fleet.slowStep = 'write';
  fleet.release(4);
  await fleet.until(() => fleet.isHanging);
  const status = await sim.run(commands.stacks.get({ stack: 'shop' }, call));
  expect(status.lastRehearsal?.outcome).toBe('failed');
  expect(status.rehearsalNote).toBeUndefined();
});

it('names the commit that has removed a stack which awaits its confirmation', async () => {
  const incident = await Incident.create();
  const files = ['compose.yaml', 'stack.yaml'].flatMap((file) => [`stacks/shop/${file}`, `stacks/wiki/${file}`]);
  const removal = incident.push(Object.fromEntries([...files, 'stacks/shop/README.md'].map((path) => [path, null])));
  incident.push({ 'README.md': 'The fleet' });
  await incident.until({ shop: 'False PruneGuarded' });
  expect(await incident.readSummary()).toMatchObject({
    running: { commit: { id: incident.commits.get(2) } },
    waiting: { state: 'removal', commit: { id: removal } },
    nextStep: { action: 'prune' },
  });
});

it('names the commit that made the version of a Ready stack in the list', async () => {
  const incident = await Incident.create();
  incident.push({ 'README.md': 'The fleet' });
  const made = incident.commits.get(2)?.slice(0, 7);
  await incident.until({ shop: READY });
  expect(await incident.run('get')).toMatch(new RegExp(`^shop +True +Succeeded +${made} `, 'm'));
});
