// Tests the hooks of a stack whose deployed commit was lost in a history rewrite. The stack must still be removable.
import { afterEach, describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const compose = (more = '') => `services:\n  web:\n    image: windlass-test/busybox:1\n${more}`;
const HOOKS = '  pre_uninstall: [{ job: say }]\n  post_uninstall: [{ job: say }]\n  test: [{ job: say }]\n';
const files = (hooks = HOOKS, more = '') => ({
  'stacks/shop/compose.yaml': compose(more),
  'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nhooks:\n${hooks}`,
  'stacks/shop/say.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: echo hi\n',
});
const LOST = /hooks.*commit [0-9a-f]{12} is lost/;

const sims: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of sims.splice(0)) sim.dispose();
});

/** Deploys a stack, then replaces the whole git history with `next` and drops the deployed commit. */
async function deployAndLoseCommit(next: Record<string, string | null>) {
  const sim = new SimEnvironment();
  sims.push(sim);
  const commit = sim.source.push(files());
  await sim.apply();
  sim.source.push(next, []);
  sim.source.lose(commit);
  sim.crash();
  const run = (line: string) => sim.run(windlass(sim, line.split(' ')));
  return { sim, commit, run, applied: sim.deps.store.applied('shop')! };
}
const WITHOUT_SHOP = { 'stacks/shop': null, 'stacks/other/compose.yaml': compose() };

describe('an uninstall', () => {
  it('removes the stack and reports the skipped hooks in the run and in an event', async () => {
    const { sim, applied } = await deployAndLoseCommit(WITHOUT_SHOP);
    const record = await sim.run(uninstall(sim.ctx, applied, 'test', new AbortController().signal));
    expect(record).toMatchObject({ outcome: 'succeeded', message: expect.stringMatching(LOST) });
    expect(record.hooks).toEqual([]);
    expect(sim.world.containersOf('shop')).toEqual([]);
    expect(sim.deps.store.applied('shop')).toBeNull();
    expect(sim.deps.store.events({ stack: 'shop' })).toContainEqual(
      expect.objectContaining({ reason: 'HooksLost', level: 'warning', message: record.message }),
    );
  });

  it('warns about the skipped hooks in `plan` and before and after `prune`', async () => {
    const { sim, run } = await deployAndLoseCommit(WITHOUT_SHOP);
    const plan = await run('plan');
    expect(plan.out).toMatch(/shop: .*\n {2}- uninstall: .+\n {4}.*hooks.* is lost/);
    expect(JSON.parse((await run('plan -o json')).out).lostHooks).toEqual({ shop: expect.stringMatching(LOST) });
    const prune = await run('prune');
    expect(prune.out).toMatch(/- shop: .*volumes.*\n {4}.*hooks.* is lost/);
    const digest = /--confirm ([0-9a-f]+)/.exec(prune.err)?.[1];
    await run(`trust accept ${await sim.source.fetch()}`);
    expect((await run(`prune --confirm ${digest}`)).out).toMatch(/uninstalled .*shop.*volumes.*hooks.* is lost/);
  });

  it('previews its hooks when the commit exists', async () => {
    const sim = new SimEnvironment();
    sims.push(sim);
    sim.source.push(files());
    await sim.apply();
    sim.source.push(WITHOUT_SHOP);
    const { out } = await sim.run(windlass(sim, ['plan']));
    expect(out).toMatch(
      /uninstall: .*\n {4}hook pre_uninstall.*before.*\n {6}1\. job say\n {4}hook post_uninstall.*after.*\n {6}1\. job say/,
    );
  });

  it('runs its hooks when git failed only once', async () => {
    const sim = new SimEnvironment();
    sims.push(sim);
    sim.source.push(files());
    await sim.apply();
    sim.source.push(WITHOUT_SHOP);
    sim.crash();
    const applied = sim.deps.store.applied('shop')!;
    const read = sim.source.commit.bind(sim.source);
    let calls = 0;
    sim.source.commit = async (id) => {
      if (id === applied.revision && calls++ === 0) throw new Fault('GIT_OBJECT_MISSING', 'git ended');
      return read(id);
    };
    const record = await sim.run(uninstall(sim.ctx, applied, 'test', new AbortController().signal));
    expect(record.hooks?.map((hook) => hook.phase)).toEqual(['pre_uninstall', 'post_uninstall']);
    expect(record.message).toBe('');
  });

  it.each<[string, (sim: SimEnvironment) => void, string]>([
    [
      'an unreachable source',
      ({ source }) => {
        source.commit = () => Promise.reject(new Fault('GIT_UNREACHABLE', 'no answer'));
      },
      'no answer',
    ],
    [
      'git is killed on every attempt',
      ({ source }) => {
        source.commit = () => Promise.reject(new Fault('GIT_OBJECT_MISSING', 'git ended while it read'));
      },
      'git ended while it read',
    ],
    [
      'a corrupt commit',
      ({ source }) => {
        const message = 'object is damaged in the mirror';
        source.commit = (id) => Promise.reject(new Fault('GIT_OBJECT_MISSING', message, { data: { damaged: id } }));
      },
      'object is damaged in the mirror',
    ],
    [
      'a missing object in an existing commit',
      ({ source }) => {
        const message = 'there is no object';
        source.list = () => Promise.reject(new Fault('GIT_OBJECT_MISSING', message, { data: { oid: 'a'.repeat(40) } }));
      },
      'there is no object',
    ],
    [
      'Compose is killed on every attempt',
      ({ deps: house }) => {
        // A killed Compose process produces the same error code as an invalid file.
        const message = 'Docker Compose ended with exit code -1';
        house.engine.resolve = () => Promise.reject(new Fault('COMPOSE_INVALID', message));
      },
      'Docker Compose ended with exit code -1',
    ],
  ])('fails instead of skipping its hooks on a possibly transient error: %s', async (_what, injectFailure, message) => {
    const sim = new SimEnvironment();
    sims.push(sim);
    sim.source.push(files());
    await sim.apply();
    sim.source.push(WITHOUT_SHOP);
    const applied = sim.deps.store.applied('shop')!;
    sim.crash();
    // Invalidate the resolve cache, as a Compose upgrade would.
    sim.deps.store.putResolved({ ...sim.deps.store.resolved('shop')!, inputDigest: 'other' });
    injectFailure(sim);
    const work = uninstall(sim.ctx, applied, 'test', new AbortController().signal);
    await expect(sim.run(work)).rejects.toThrow(message);
    expect(sim.deps.store.applied('shop')).not.toBeNull();
    expect(sim.world.containersOf('shop')).not.toEqual([]);
  });
});

describe('`hooks run`', () => {
  it('uses the current declaration if it is identical', async () => {
    const { run } = await deployAndLoseCommit({});
    const { code, err } = await run('hooks run shop test');
    expect(err).toContain('test of shop: succeeded');
    expect(code).toBe(0);
  });

  it.each([
    ['its service', files(HOOKS, '    environment: { A: b }\n')],
    ['its hooks', files(HOOKS.replace('test', 'post_update'))],
  ])('names the lost commit and suggests apply if the stack has changed %s', async (_what, next) => {
    const { sim, commit, run } = await deployAndLoseCommit(next);
    const before = sim.deps.store.runs({}).length;
    const { code, err } = await run('hooks run shop test');
    expect(err).toMatch(new RegExp(`error\\[GIT_OBJECT_MISSING\\].*shop.*${commit.slice(0, 12)} is lost`));
    expect(err).toContain('`windlass apply --stack shop`');
    expect(code).toBe(1);
    expect(sim.deps.store.runs({})).toHaveLength(before);
  });

  it('suggests prune if git no longer declares the stack', async () => {
    const { run } = await deployAndLoseCommit(WITHOUT_SHOP);
    expect((await run('hooks run shop test')).err).toContain('`windlass prune`');
  });
});

it('uninstalls without hooks when this version can no longer load the deployed stack', async () => {
  const sim = new SimEnvironment();
  sims.push(sim);
  const app = (more: string) => ({
    shop: Object.fromEntries(
      Object.entries({
        'app.yaml': `apiVersion: windlass/v1\nkind: App\nversion: "1"\n${more}hooks: { pre_uninstall: [{ sleep: 1s }] }\n`,
        'compose.yaml': compose(),
      }).map(([name, text]) => [`shop/${name}`, text]),
    ),
  });
  const withApp = (more: string) => Object.assign(sim.deps.settings, { bundled: app(more).shop });
  withApp('');
  sim.source.push({ 'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: shop\n' });
  await sim.apply();
  const applied = sim.deps.store.applied('shop')!;
  sim.crash();
  withApp('vars: { host: { required: true } }\n');
  sim.source.push({ 'stacks/shop.yaml': null, 'stacks/other/compose.yaml': compose() });
  const record = await sim.run(uninstall(sim.ctx, applied, 'test', new AbortController().signal));
  expect(record).toMatchObject({ outcome: 'succeeded', message: expect.stringMatching(LOST) });
});
