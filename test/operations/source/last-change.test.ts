// Which commit is named as the last change of a stack.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { Fault } from '../../../src/core/fault.ts';
import { findCommitUrlPrefix } from '../../../src/core/forge/address.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { StackVersions } from '../../../src/operations/reconcile/stack-versions.ts';
import { findLastChange } from '../../../src/operations/source/last-change.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

const shop = (tag: string) => ({
  'stacks/shop/compose.yaml': `services: { web: { image: "windlass-test/web:${tag}", user: "\${ID:-1}", volumes: ["../../shared:/shared:ro"] } }`,
});
const FLEET = 'apiVersion: windlass/v1\nkind: Fleet\n';
const install = () => sim.source.push({ ...shop('1'), 'shared/a': '1', 'shared/b': '1', 'stacks/shop/note': '' });
const bind = (target: object, value: unknown) => (typeof value === 'function' ? value.bind(target) : value);

async function find(revision: string) {
  return (await findLastChange(sim.ctx, (await sim.ctx.reader.read(revision)).fleet, 'shop', revision))?.id;
}

it.each([
  ['its Compose file', shop('2')],
  ['a file that it mounts from another folder', { 'shared/a': '2' }],
  ['a file that is gone from that folder', { 'shared/b': null }],
  ['its Compose file, into an invalid one', { 'stacks/shop/compose.yaml': 'services: [' }],
  ['its variable in fleet.yaml', { 'fleet.yaml': `${FLEET}vars: { ID: 2 }` }],
])('passes over later commits to the one that changed %s', async (_, files) => {
  install();
  const change = sim.source.push(files);
  sim.source.push({ 'stacks/blog/compose.yaml': 'services: { web: { image: "windlass-test/web:1" } }' });
  sim.source.push({ 'stacks/shop/note': 'unused' });
  expect(await find(sim.source.push({ 'README.md': 'text' }))).toBe(change);
});

it.each([`"https://127.0.0.1:9/\${TOKEN}.git"`, `"\${FILE:-other.yaml}"`])(
  'does not let Compose follow the include %s of a reverted commit',
  async (include) => {
    install();
    sim.source.push({
      'stacks/shop/compose.yaml': `${shop('1')['stacks/shop/compose.yaml']}\ninclude: [${include}]\nx-mark: unreviewed`,
      'stacks/shop/other.yaml': 'services: {}',
    });
    const revert = sim.source.push(shop('1'));
    const resolve = vi.spyOn(sim.deps.engine, 'resolve');
    sim.ctx = new OperationContext(sim.deps);
    expect(await find(revert)).toBe(revert);
    const inputs = resolve.mock.calls.map(([input]) => input).filter(({ files }) => files.length > 0);
    expect(inputs).not.toEqual([]);
    expect(inputs.filter(({ sourceTexts }) => sourceTexts?.join().includes('unreviewed') ?? true)).toEqual([]);
  },
);

it('offers the commit that touched the stack while Compose has not answered', async () => {
  install();
  const change = sim.source.push(shop('2'));
  const revision = sim.source.push({ 'README.md': 'text' });
  vi.spyOn(sim.ctx.versions, 'compare').mockReturnValue(new Promise(() => {}));
  const { fleet } = await sim.ctx.reader.read(revision);
  const offered = await new Promise((resolve) => findLastChange(sim.ctx, fleet, 'shop', revision, resolve));
  expect(offered).toMatchObject({ id: change });
});

it('does not take a host file that cannot be read for a change', async () => {
  sim.useOverlay(sim.dir);
  const [before, after] = [install(), sim.source.push(shop('2'))];
  const stat = vi.spyOn(sim.hostFiles, 'stat').mockRejectedValue(new Fault('DISK_TIMEOUT', 'the disk hangs'));
  expect(await sim.ctx.versions.compare('shop', before, after)).toBe('unknown');
  stat.mockRestore();
  expect(await sim.ctx.versions.compare('shop', before, after)).toBe('changed');
});

it('follows a merge to the commit that brought the change', async () => {
  const base = install();
  const main = sim.source.push({ 'README.md': 'text' });
  const branch = sim.source.push(shop('2'), [base]);
  expect(await find(sim.source.push({}, [main, branch]))).toBe(branch);
});

it('names the same commit in the history and the overview, also after a heal at a later one', async () => {
  Object.assign(sim.deps.settings, { commitUrlPrefix: 'https://git.example/fleet/commit/' });
  const id = install();
  sim.source.push({ 'README.md': 'text' });
  await sim.apply();
  sim.source.push({ 'fleet.yaml': FLEET });
  sim.world.remove('shop-web-1');
  await sim.apply();
  const app = new App(sim.deps);
  const commit = {
    id,
    subject: 'change',
    author: 'Test <test@example.org>',
    url: `https://git.example/fleet/commit/${id}`,
  };
  expect(await app.stacks.history({ limit: 5 })).toMatchObject([{ commit }, { commit }]);
  expect(await app.stacks.overview({ stack: 'shop' })).toMatchObject({ change: commit, pendingChange: null });
});

it('names the last edit of a stack as its first version, and runs Compose for no other commit', async () => {
  sim.source.push({ ...shop('1'), 'shared/a': '1', 'fleet.yaml': FLEET });
  const edit = sim.source.push(shop('2'));
  sim.source.push({ 'README.md': 'text' });
  const compare = vi.spyOn(StackVersions.prototype, 'compare');
  await sim.apply();
  const source = new Proxy(sim.deps.source, { get: (target, key) => bind(target, Reflect.get(target, key)) });
  const [run] = await new App({ ...sim.deps, source }).stacks.history({ limit: 1 });
  expect(run?.commit?.id).toBe(edit);
  expect(sim.deps.store.applied('shop')?.commitId).toBe(edit);
  expect(compare).not.toHaveBeenCalled();
  compare.mockRestore();
});

it('does not name an edit of fleet.yaml that leaves a new stack as it is', async () => {
  const id = sim.source.push({ ...shop('1'), 'shared/a': '1', 'fleet.yaml': FLEET });
  sim.source.push({ 'fleet.yaml': `${FLEET}vars: { OTHER: 2 }` });
  await sim.apply();
  expect(sim.deps.store.applied('shop')?.commitId).toBe(id);
});

describe('the history of a stack with a .env outside git', () => {
  const writeDotenv = (id: number) => writeFileSync(join(sim.dir, 'checkout/stacks/shop/.env'), `ID=${id}\n`);
  const comment = (tag: string) => ({ 'stacks/shop/compose.yaml': `${shop(tag)['stacks/shop/compose.yaml']} # text` });
  let first: string;

  /** A deploy remembers its search with its source, so the history gets another one, as in a new process. */
  async function listCommits() {
    const source = new Proxy(sim.deps.source, { get: (target, key) => bind(target, Reflect.get(target, key)) });
    const runs = await new App({ ...sim.deps, source }).stacks.history({ limit: 5 });
    return runs.map(({ commit }) => commit?.id);
  }

  beforeEach(async () => {
    mkdirSync(join(sim.dir, 'checkout/stacks/shop'), { recursive: true });
    sim.useOverlay(join(sim.dir, 'checkout'));
    writeDotenv(5);
    first = install();
    await sim.apply();
  });

  it('names the commits of deploys without running Compose', async () => {
    const second = sim.source.push(shop('2'));
    sim.source.push({ 'README.md': 'text' });
    await sim.apply();
    const third = sim.source.push(shop('1'));
    writeDotenv(6);
    await sim.apply();
    const resolve = vi.spyOn(sim.deps.engine, 'resolve');
    expect(await listCommits()).toEqual([third, second, first]);
    expect(resolve).not.toHaveBeenCalled();
  });

  it('does not name a comment that arrives together with an edit of the .env', async () => {
    sim.source.push(comment('1'));
    writeDotenv(6);
    await sim.apply();
    expect(await listCommits()).toEqual([first, first]);
  });

  it('does not name a comment after a failed deploy, although git differs from the applied version', async () => {
    const second = sim.source.push(shop('2'));
    sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'refused'));
    await sim.apply();
    sim.source.push(comment('2'));
    writeDotenv(6);
    await sim.apply();
    expect(await listCommits()).toEqual([second, second, first]);
  });

  it('asks Compose about a run that was recorded without causes', async () => {
    sim.source.push(comment('1'));
    writeDotenv(6);
    await sim.apply();
    const second = sim.source.push(shop('2'));
    await sim.apply();
    for (const { causes: _causes, ...run } of sim.deps.store.runs({ stack: 'shop' })) sim.deps.store.putRun(run);
    expect(await listCommits()).toEqual([second, first, first]);
  });
});

it.each([
  ['git@github.com:acme/fleet.git', 'https://github.com/acme/fleet/commit/'],
  ['https://user:token@gitlab.com/acme/ops/fleet.git', 'https://gitlab.com/acme/ops/fleet/-/commit/'],
  ['https://git.example/acme/fleet.git', null],
  ['/srv/fleet', null],
])('links the commits of %s below %s', (remote, prefix) => expect(findCommitUrlPrefix(remote)).toBe(prefix));
