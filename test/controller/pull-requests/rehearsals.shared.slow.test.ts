// Tests the rehearsals of pull requests inside a running controller, on the simulator.
import { expect, it, onTestFinished } from 'vitest';
import { rehearseStack } from '../../../src/app/deployments/rehearse.ts';
import { parseRehearsals } from '../../../src/bootstrap/settings/rehearsals.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { createBackupAction } from '../../../src/operations/backup/backup.ts';
import { collectStatus } from '../../../src/operations/published/collect-status.ts';
import { MemoryForge } from '../../sim/memory-forge.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

const HEAD = 'apiVersion: windlass/v1\n';
const CANARY = 'canary-7d41';
const POLL_MS = 5_000;
const compose = (stack, tag = 1, more = '', volumes = '["data:/data"]') => ({
  [`${stack}/compose.yaml`]: `services:\n  db:\n    image: windlass-test/busybox:${tag}\n    init: true\n    volumes: ${volumes}\n${more}volumes: { data: {} }\n`,
});
const declare = (stack, script) => ({
  ...compose(stack),
  [`${stack}/stack.yaml`]: `${HEAD}kind: Stack\nhooks: { pre_update: [{ rehearse: true }, { job: migrate }] }\n`,
  [`${stack}/migrate.job.yaml`]: `${HEAD}kind: Job\nservice: db\nscript: "${script}"\n`,
});

async function setUp({ script = 'sleep 2', files = {}, data = 'rows', stacks = ['shop'] } = {}) {
  const world = new RestoreWorld();
  const { sim } = world;
  const { source, clock } = sim;
  const forge = new MemoryForge();
  const trees = new Map();
  const commit = (parent, changes) => {
    const tip = source.head;
    const tree = { ...trees.get(parent), ...changes };
    const others = [...trees.values()].flatMap(Object.keys).map((path) => [path, null]);
    const id = source.push({ ...Object.fromEntries(others), ...tree }, parent ? [parent] : []);
    trees.set(id, tree);
    source.head = tip;
    return id;
  };
  const push = (changes) => {
    source.head = commit(source.head, changes);
    return source.head;
  };
  const backUp = (stack, text) => {
    world.data.set(`${stack}_data`, text);
    return sim.run(createBackupAction(world.ctx)(stack, never));
  };
  push(Object.assign({}, ...stacks.map((stack) => declare(stack, script)), files));
  await sim.apply();
  for (const stack of stacks) await backUp(stack, data);
  const pullRequestMirror = {
    source,
    fetch: async () => {},
    clear: async () => {},
    async findMergeBase(a, b) {
      for (const id of await source.commitsSince(a, null)) if (await source.descends(b, id)) return id;
    },
  };
  let controller: Controller | undefined;
  const create = () => {
    const deps = {
      ...sim.deps,
      forge,
      pullRequestMirror,
      settings: { ...sim.deps.settings, rehearsesPullRequests: true },
    };
    controller = new Controller({ deps, pollMs: POLL_MS, intervalMs: 3_600_000, log: () => {} });
    return controller;
  };
  const stop = async () => controller && sim.run(controller.stop());
  onTestFinished(async () => {
    await stop();
    world.dispose();
  });
  const written = [];
  const upsertComment = forge.upsertComment.bind(forge);
  forge.upsertComment = (number, marker, body) => written.push(body) && upsertComment(number, marker, body);
  const until = async (isDone) => {
    const wait = async (endMs) => {
      while (!isDone() && clock.nowMs() < endMs) await clock.sleep(500);
    };
    await sim.run(wait(clock.nowMs() + 400_000));
    expect(isDone(), written.at(-1)).toBeTruthy();
  };
  const readStatus = (head) => `${forge.statusOf(head)?.state}: ${forge.statusOf(head)?.description}`;
  return {
    ...{ world, sim, forge, written, push, backUp, until, create, stop, readStatus },
    start: () => sim.run(create().start()),
    wait: () => sim.run(clock.sleep(3 * POLL_MS)),
    world,
    branch: (changes) => commit(source.head, changes),
    open: (changes) => forge.open({ headCommit: commit(source.head, changes) }).headCommit,
    untilStatus: (head, pattern) => until(() => pattern.test(readStatus(head))),
    /** Oldest first. */
    listRuns: (operation = 'rehearsal') =>
      stacks
        .flatMap((stack) => sim.deps.store.runs({ stack, limit: 100 }))
        .filter((run) => run.operation === operation)
        .sort((a, b) => a.startedAtMs - b.startedAtMs),
  };
}

it('rehearses the merge of a bump once, again after its stack changed, and the gate reuses the result', async () => {
  const t = await setUp({ files: compose('blog') });
  const head = t.open({ ...compose('shop', 2), ...compose('blog', 2) });
  await t.start();
  await t.untilStatus(head, /^success.*Rehearsal: 1 stack passed$/);
  expect(t.written.at(-1)).toMatch(
    /\| `shop` \| passed \| the containers only kept running \| under an hour \| 2\.\ds \| \d\.\ds \| 1 \|/,
  );
  t.push({ 'README.md': 'unrelated' });
  await t.wait();
  await t.backUp('shop', 'more rows');
  await t.stop();
  await t.start();
  await t.wait();
  expect(t.listRuns()).toMatchObject([{ revision: head, trigger: 'pull-request', outcome: 'succeeded' }]);

  t.push(compose('shop', 1, '    user: app\n'));
  await t.until(
    () => t.listRuns('deploy').at(-1).revision === t.sim.source.head && t.listRuns('deploy').at(-1).endedAtMs,
  );
  await t.wait();
  await t.untilStatus(head, /^success.*passed$/);
  const { length } = t.listRuns();
  expect(t.listRuns().at(-1)).toMatchObject({ revision: head, outcome: 'succeeded' });
  expect(length).toBeGreaterThan(2);

  t.forge.merge(1, t.push({ ...compose('shop', 2, '    user: app\n'), ...compose('blog', 2) }));
  await t.untilStatus(head, /^success: Deploy: 2 stacks succeeded$/);
  expect(t.listRuns()).toHaveLength(length);
});

it('keeps what a failed rehearsal printed off the forge, also after the merge', async () => {
  const t = await setUp({ script: `echo ${CANARY}; exit 1` });
  const head = t.open(compose('shop', 2));
  await t.start();
  await t.untilStatus(head, /^failure: Rehearsal: 1 stack failed$/);
  expect(t.written.at(-1)).toContain('failed at `pre_update` (`HOOK_FAILED`)');
  const merge = t.push(compose('shop', 2));
  t.forge.merge(1, merge);
  await t.until(() => t.written.at(-1).includes('RehearsalFailed'));
  expect(JSON.stringify(t.listRuns())).toContain(CANARY);
  expect(JSON.stringify(t.sim.deps.store.conditions('shop'))).not.toContain(CANARY);
  const published = await t.sim.run(collectStatus(t.world.ctx, merge, never));
  t.push(compose('shop', 1));
  await t.until(() => t.written.at(-1).includes('superseded'));
  expect(JSON.stringify([t.written, [...t.forge.statuses], published])).not.toContain(CANARY);
  expect(t.listRuns()).toHaveLength(1);
});

it('leaves any other change to the operator, and shows the result for that head', async () => {
  const t = await setUp();
  const broken = { ...compose('shop', 2), 'shop/migrate.job.yaml': `${HEAD}kind: Job\nservice: db\nscript: exit 1\n` };
  const head = t.open(broken);
  t.open({ ...compose('shop', 2), 'shop/.env': 'A=1\n' });
  t.open({
    ...compose('shop', 2),
    'shop/migrate.job.yaml': null,
    'shop/other.job.yaml': broken['shop/migrate.job.yaml'],
  });
  await t.start();
  await t.untilStatus(head, /^success.*1 stack not rehearsed$/);
  await t.wait();
  expect([t.listRuns(), t.forge.commentsOn(1)]).toEqual([
    [],
    [expect.stringContaining(`windlass rehearse shop --at ${head}\n`)],
  ]);
  await t.sim.run(rehearseStack(t.world.ctx, { stack: 'shop', at: head }, { signal: never, trigger: 'cli' }));
  await t.untilStatus(head, /^failure: Rehearsal: 1 stack failed$/);
  const next = t.forge.update(1, { headCommit: t.branch({ ...broken, more: '' }) }).headCommit;
  await t.untilStatus(next, /not rehearsed$/);
});

it('runs one at a time, and cancels one for a newer push, a close and a shutdown', async () => {
  const t = await setUp({ script: 'sleep 60', stacks: ['shop', 'blog'] });
  const blog = t.open(compose('blog', 2));
  const first = t.open(compose('shop', 2));
  await t.start();
  await t.untilStatus(first, /^pending: Rehearsal: 1 stack running$/);
  await t.untilStatus(blog, /^pending: Rehearsal: 1 stack queued$/);
  const second = t.forge.update(2, { headCommit: t.branch(compose('shop', '2 # again')) }).headCommit;
  await t.untilStatus(blog, /running$/);
  t.forge.update(1, { state: 'closed' });
  await t.untilStatus(second, /running$/);
  await t.stop();
  const runs = t.listRuns();
  expect(runs).toMatchObject([first, blog, second].map((revision) => ({ revision, outcome: 'cancelled' })));
  expect(runs.slice(1).every(({ startedAtMs }, index) => startedAtMs >= runs[index].endedAtMs)).toBe(true);
  expect([...t.sim.world.engine.volumes.keys()].sort()).toEqual(['blog_data', 'shop_data']);
});

it("gives way to a deploy's rehearsal, and runs afterwards", async () => {
  const t = await setUp({ script: 'sleep 20', stacks: ['shop', 'blog'] });
  const head = t.open(compose('shop', 2));
  await t.start();
  await t.untilStatus(head, /running$/);
  t.push(compose('blog', 2));
  await t.untilStatus(head, /passed$/);
  expect(t.listRuns().map(({ stack, outcome }) => `${stack} ${outcome}`)).toEqual([
    'shop cancelled',
    'blog succeeded',
    'shop succeeded',
  ]);
});

it('repeats an inconclusive one only for a new archive, and reports within a single pass', async () => {
  const t = await setUp({ data: '' });
  t.world.data.set('shop_data', 'rows');
  const head = t.open(compose('shop', 2));
  const pass = async () => {
    await t.sim.run(t.create().runOnce());
    await t.stop();
    return [t.readStatus(head), t.listRuns().length];
  };
  expect(await pass()).toEqual(['pending: Rehearsal: 1 stack inconclusive', 1]);
  expect(await pass()).toEqual(['pending: Rehearsal: 1 stack inconclusive', 1]);
  await t.backUp('shop', 'rows');
  expect(await pass()).toEqual([expect.stringMatching(/^success.*passed$/), 2]);
});

it('withdraws the result of a bump that no longer merges', async () => {
  const t = await setUp();
  const head = t.open(compose('shop', 2));
  await t.start();
  await t.untilStatus(head, /passed$/);
  t.push(compose('shop', '1 # pinned'));
  await t.until(() => t.written.at(-1).includes('1 stack not rehearsed'));
});

it('does not hold the status of a stack that keeps no data', async () => {
  const t = await setUp({ data: '', files: compose('shop', 1, '', '[]') });
  const head = t.open(compose('shop', 2, '', '[]'));
  await t.start();
  await t.untilStatus(head, /^success.*1 stack without data$/);
});

it('does not hold the status for an inconclusive result that the gate accepts', async () => {
  const t = await setUp({ data: '', files: { 'shop/stack.yaml': `${HEAD}kind: Stack\nsafeUpdates: when-possible\n` } });
  t.world.data.set('shop_data', 'rows');
  const head = t.open(compose('shop', 2));
  await t.start();
  await t.untilStatus(head, /^success.*1 stack inconclusive$/);
});

it('fails the status with `when-possible` if only the update fails on a copy that lacks data', async () => {
  const t = await setUp({ files: { 'shop/stack.yaml': `${HEAD}kind: Stack\nsafeUpdates: false\n` } });
  const volumes = `["data:/data", "${import.meta.dirname}:/logs"]`;
  t.push(compose('shop', 1, '', volumes));
  await t.sim.apply();
  t.push({ 'shop/stack.yaml': `${HEAD}kind: Stack\nsafeUpdates: when-possible\n` });
  t.sim.world.engine.behaviours.set('windlass-test/busybox:2', { kind: 'exit', code: 1 });
  const head = t.open(compose('shop', 2, '', volumes));
  await t.start();
  await t.untilStatus(head, /^failure.*1 stack failed$/);
  expect(t.listRuns()).toMatchObject([{ outcome: 'inconclusive' }]);
});

it.each([
  ['passed', 'TAG=2\nMODE=a\n', ''],
  ['not rehearsed', 'TAG=2\nMODE=b\n', ''],
  ['not rehearsed', 'TAG=2\nMODE=a\n', '    env_file: .env\n'],
])('reports %s for the env file %j and the keys %j', async (outcome, text, more) => {
  const t = await setUp({ files: { ...compose('shop', '$TAG', more), 'shop/.env': 'TAG=1\nMODE=a\n' } });
  const head = t.open({ 'shop/.env': text });
  await t.start();
  await t.untilStatus(head, new RegExp(`1 stack ${outcome}$`));
  expect(t.listRuns()).toHaveLength(outcome === 'passed' ? 1 : 0);
});

it('rehearses only the stack that a bump changes, and not again for a commit that changes none', async () => {
  const t = await setUp({ stacks: ['shop', 'blog'], files: { 'blog/unused.yaml': 'image: app:1\n' } });
  const head = t.open({ ...compose('shop', 2), 'blog/unused.yaml': 'image: app:2\n' });
  await t.start();
  await t.untilStatus(head, /Rehearsal: 1 stack passed$/);
  t.push({ 'shop/staging.env': 'TAG=3\n' });
  await t.wait();
  expect(t.listRuns()).toHaveLength(1);
});

it('refuses the setting without a forge', () => {
  const config = { rehearsals: { pullRequests: true }, sources: [{ url: '/fleet' }] };
  expect(() => parseRehearsals(config)).toThrow(/needs a forge/);
});
