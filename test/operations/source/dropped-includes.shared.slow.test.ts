// A Compose file that a deployed stack has included does not become a stack by discovery alone.
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { acceptWithoutDeploy, applyPlan } from '../../../src/app/deployments/apply-plan.ts';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import { getStack } from '../../../src/app/stacks/details.ts';
import { listStacks } from '../../../src/app/stacks/status.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { LoadedFleet } from '../../../src/core/spec/loaded.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import { acceptRevision } from '../../../src/operations/source/accept-revision.ts';
import { listUnsavedKeys } from '../../../src/state/saved-keys.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

type Files = Readonly<Record<string, string | null>>;

const WIKI = 'services/wiki/compose.yaml';
const STACK = '{ apiVersion: windlass/v1, kind: Stack }';
const service = (name: string): string => `services: { ${name}: { image: "windlass-test/web:1" } }\n`;
const root = (include: string, name = 'shop'): string => `name: ${name}\ninclude: [${include}]\n${service('web')}`;
const fleetFile = (fields: string): string => `{ apiVersion: windlass/v1, kind: Fleet, ${fields} }`;
const INCLUDED = { 'compose.yaml': root(WIKI), [WIKI]: service('wiki') };
const DROPPED = { 'compose.yaml': root('') };

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

/** Each commit is deployed by a new process. */
async function control(files: Files): Promise<void> {
  sim.crash();
  sim.source.push(files);
  const controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
  await sim.run(controller.runOnce());
  await sim.run(controller.stop());
}

async function apply(files: Files): Promise<void> {
  sim.crash();
  sim.source.push(files);
  const view = await sim.run(createPlan(sim.ctx));
  if (view.work.length + view.prunePlan.removable.length === 0) await sim.run(acceptWithoutDeploy(sim.ctx, view));
  else await sim.run(applyPlan(sim.ctx, view, { trigger: 'test', prune: true }));
}

async function load(files: Files): Promise<LoadedFleet> {
  sim.crash();
  return (await sim.ctx.reader.read(sim.source.push(files))).fleet;
}

/** Leaves the state as a release without these records has written it. */
function forgetRoles(): void {
  const { fileRoles, acceptedFiles } = sim.deps.state.source;
  for (const file of fileRoles.ids()) fileRoles.delete(file);
  acceptedFiles.delete();
}

const listDeployed = (): string[] =>
  sim.deps.store
    .allApplied()
    .map(({ stack }) => stack)
    .sort();
const listSkipped = ({ diagnostics }: LoadedFleet): (string | undefined)[] =>
  diagnostics.filter(({ code }) => code === 'PROJECT_SKIPPED').map(({ place }) => place?.file);

describe.each([
  ['apply', apply],
  ['the controller', control],
])('with %s', (_, deploy) => {
  it('stays off after later deploys, until a stack.yaml declares it', async () => {
    await deploy(INCLUDED);
    await deploy(DROPPED);
    await deploy({ 'compose.yaml': `name: shop\n${service('other')}` });
    expect(listDeployed()).toEqual(['shop']);
    expect(listStacks(sim.ctx).find(({ name }) => name === 'shop')?.droppedIncludes).toMatchObject([{ file: WIKI }]);
    expect((await getStack(sim.ctx, { stack: 'shop' })).droppedIncludes).toMatchObject([{ file: WIKI }]);
    await expect(getStack(sim.ctx, { stack: 'wiki' })).rejects.toMatchObject({
      code: 'NOT_FOUND',
      data: { cure: expect.stringContaining('services/wiki/stack.yaml') },
    });

    await deploy({ 'services/wiki/stack.yaml': STACK });
    expect(listDeployed()).toEqual(['shop', 'wiki']);
    expect((await getStack(sim.ctx, { stack: 'shop' })).droppedIncludes).toBeUndefined();
    await deploy({ 'services/wiki/stack.yaml': null });
    expect(listDeployed()).toEqual(['shop', 'wiki']);
  });

  it('stays off if the include came with a commit that changed no container', async () => {
    const services = 'services: { web: { image: "windlass-test/web:1" }, wiki: { image: "windlass-test/web:1" } }';
    await deploy({ 'compose.yaml': `name: shop\n${services}` });
    await deploy(INCLUDED);
    await deploy(DROPPED);
    expect(listDeployed()).toEqual(['shop']);
  });

  it('does not uninstall a running stack that the skipped file includes', async () => {
    const db = {
      [WIKI]: `include: [../db/compose.yaml]\n${service('wiki')}`,
      'services/db/compose.yaml': service('db'),
    };
    await deploy({ ...INCLUDED, ...db });
    await deploy({ ...DROPPED, 'services/db/stack.yaml': STACK });
    await deploy({ 'services/db/stack.yaml': null });
    expect(listDeployed()).toEqual(['db', 'shop']);
  });

  it('is still reported when its stack has been removed', async () => {
    await deploy(INCLUDED);
    await deploy({ 'compose.yaml': null });
    await deploy({ 'README.md': '' });
    expect(listDeployed()).toEqual([]);
    expect(listStacks(sim.ctx, { removed: true }).find(({ name }) => name === 'shop')).toMatchObject({
      conditions: [{ reason: 'Removed' }],
      droppedIncludes: [{ file: WIKI }],
    });
    expect(listStacks(sim.ctx).map(({ name }) => name)).not.toContain('shop');
  });
});

describe.each([
  ['this release', () => {}],
  ['an earlier release', forgetRoles],
])('after deploys by %s', (_, upgrade) => {
  const nested = { ...INCLUDED, 'compose.yaml': root('all.yaml'), 'all.yaml': `include: [${WIKI}]` };
  const listed = (files: string): string => `{ apiVersion: windlass/v1, kind: Stack, files: [${files}] }`;

  it.each<[string, Files, Files]>([
    ['a removed include', INCLUDED, DROPPED],
    ['a mistyped path', INCLUDED, { 'compose.yaml': root('services/wikki/compose.yaml') }],
    ['a mistyped key', INCLUDED, { 'compose.yaml': root(WIKI).replace('include', 'includ') }],
    ['an empty parent', INCLUDED, { 'compose.yaml': '' }],
    ['a nested include whose parent does not parse', nested, { 'compose.yaml': `${root('all.yaml')}[` }],
    ['a removed nested include', nested, { 'all.yaml': 'services: {}' }],
    ['a removed parent', INCLUDED, { 'compose.yaml': null }],
    ['a renamed stack', INCLUDED, { 'compose.yaml': root('', 'store') }],
    ['a renamed parent file', INCLUDED, { 'compose.yaml': null, 'old.yaml': root(WIKI) }],
    ['a part with the name of its parent', { ...INCLUDED, [WIKI]: `name: shop\n${service('wiki')}` }, DROPPED],
    [
      'an include that becomes `extends`',
      INCLUDED,
      { 'compose.yaml': `name: shop\nservices: { wiki: { extends: { file: ${WIKI}, service: wiki } } }` },
    ],
    [
      'a variable that selects another file',
      { ...INCLUDED, 'compose.yaml': root('$PART'), '.env': `PART=${WIKI}`, 'other.yaml': service('other') },
      { '.env': 'PART=other.yaml' },
    ],
    [
      'a file that gets another default name',
      { 'compose.yaml': root('services/wiki/compose.yml'), 'services/wiki/compose.yml': service('wiki') },
      { 'services/wiki/compose.yml': null, [WIKI]: service('wiki') },
    ],
    [
      'a file that leaves `files`',
      { ...INCLUDED, ...DROPPED, 'stack.yaml': listed(`compose.yaml, ${WIKI}`) },
      { 'stack.yaml': listed('compose.yaml') },
    ],
    [
      'a wider `discover`',
      { ...INCLUDED, 'fleet.yaml': fleetFile('discover: [.]') },
      { ...DROPPED, 'fleet.yaml': null },
    ],
  ])('skips the file after %s', async (_, before, after) => {
    await apply(before);
    expect(listDeployed()).toEqual(['shop']);
    upgrade();
    const fleet = await load(after);
    expect(fleet.droppedIncludes).toMatchObject([{ file: WIKI, includedBy: 'shop' }]);
    expect(listSkipped(fleet)).toContain(WIKI);
    expect([...fleet.stacks.keys(), ...fleet.broken.keys()]).not.toContain('wiki');
    expect(fleet.broken.get('shop') ?? []).not.toContainEqual(expect.objectContaining({ code: 'STACK_TWICE' }));
  });

  it('discovers a former stack again when its include is reverted', async () => {
    await apply({ ...INCLUDED, ...DROPPED });
    await apply(INCLUDED);
    expect(listDeployed()).toEqual(['shop']);
    upgrade();
    await apply(DROPPED);
    expect(listDeployed()).toEqual(['shop', 'wiki']);
  });

  it('does not take the guessed includes of a broken stack for real ones', async () => {
    await apply(DROPPED);
    await control({ 'compose.yaml': `${root('')}# ${WIKI}\n[`, [WIKI]: service('wiki') });
    upgrade();
    expect((await load(DROPPED)).stacks.has('wiki')).toBe(true);
  });
});

it('skips every file of a chain of includes', async () => {
  const db = 'services/db/compose.yaml';
  await apply({ ...INCLUDED, [WIKI]: `include: [../db/compose.yaml]\n${service('wiki')}`, [db]: service('db') });
  const fleet = await load(DROPPED);
  expect([...fleet.stacks.keys()]).toEqual(['shop']);
  expect(listSkipped(fleet)).toEqual([db, WIKI]);
  const declared = await load({ 'services/wiki/stack.yaml': STACK });
  expect([...declared.stacks.keys()]).toEqual(['shop', 'wiki']);
  expect(listSkipped(declared)).toEqual([]);
});

it('does not start on one node what ran as a part on others', async () => {
  sim.addNode('attic');
  sim.addNode('cellar');
  await control({ ...INCLUDED, 'stack.yaml': '{ apiVersion: windlass/v1, kind: Stack, nodes: [attic, cellar] }' });
  await control(DROPPED);
  expect(listDeployed()).toEqual(['shop@attic', 'shop@cellar']);
  expect(listStacks(sim.ctx).flatMap(({ droppedIncludes = [] }) => droppedIncludes)).toMatchObject([{ file: WIKI }]);
});

it('reports the file in one event, and nowhere once `leftOut` lists it', async () => {
  await control(INCLUDED);
  await control(DROPPED);
  await control({ 'README.md': '' });
  expect(sim.deps.store.events({}).filter(({ reason }) => reason === 'ProjectSkipped')).toHaveLength(1);
  await control({ 'fleet.yaml': fleetFile('leftOut: [services/wiki]') });
  expect(listDeployed()).toEqual(['shop']);
  expect((await getStack(sim.ctx, { stack: 'shop' })).droppedIncludes).toBeUndefined();
  expect((await load({})).diagnostics).toEqual([]);
});

it('discovers a new folder, and a project that another one extends', async () => {
  const extending = root(WIKI).replace('web: {', 'web: { extends: { file: base/compose.yaml, service: base },');
  await apply(INCLUDED);
  await control({ 'compose.yaml': extending, 'base/compose.yaml': service('base') });
  await apply({ ...DROPPED, 'services/blog/compose.yaml': service('wiki') });
  expect(listDeployed()).toEqual(['base', 'blog', 'shop']);
});

it('discovers a file whose include was only planned', async () => {
  await apply(DROPPED);
  sim.source.push(INCLUDED);
  await sim.run(createPlan(sim.ctx));
  expect((await load(DROPPED)).stacks.has('wiki')).toBe(true);
});

it('keeps a running stack that moves to the path of a dropped include', async () => {
  await apply({ ...INCLUDED, 'blog/compose.yaml': `name: blog\n${service('blog')}` });
  await apply({ ...DROPPED, blog: null, [WIKI]: `name: blog\n${service('blog')}` });
  expect(listDeployed()).toEqual(['blog', 'shop']);
});

it('loads no commit while the one that an earlier release deployed cannot be read', async () => {
  await apply(INCLUDED);
  forgetRoles();
  vi.spyOn(sim.source, 'list').mockRejectedValueOnce(new Fault('GIT_UNREACHABLE', 'the mirror cannot be read'));
  await expect(load(DROPPED)).rejects.toMatchObject({ code: 'GIT_UNREACHABLE' });
  expect(listSkipped(await load({}))).toEqual([WIKI]);
});

it("keeps the roles in the controller's backup, and when a host is lost", async () => {
  await apply(INCLUDED);
  await apply(DROPPED);
  const { state } = sim.deps;
  expect(listUnsavedKeys(state)).not.toContain(state.source.fileRoles.prefix);
  state.forgetDeployment('shop');
  expect(listSkipped(await load({}))).toEqual([WIKI]);
});

it('knows the includes of a stack that a restore has brought to a new host', async () => {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const { source } = world.sim;
  await acceptRevision(world.ctx.deps, source.push(INCLUDED));
  const archive = await world.archive('shop', { volumes: {} });
  const result = await world.sim.run(planRestore(world.ctx, { stack: 'shop', archive }, never));
  if (result.kind === 'wait') throw new Error(result.why);
  await world.sim.run(restore(world.ctx, result.plan, { signal: never, backup: world.backup }));
  expect(listSkipped((await world.ctx.reader.read(source.push(DROPPED))).fleet)).toEqual([WIKI]);
});

it('names both steps for a file that `discover` does not match either', async () => {
  await apply({ ...INCLUDED, 'fleet.yaml': fleetFile('discover: [.]') });
  const [warning] = (await load(DROPPED)).diagnostics;
  expect(warning?.help).toMatch(/`discover`.*stack\.yaml/);
  const declared = await load({
    'fleet.yaml': fleetFile('discover: [., services/wiki/]'),
    'services/wiki/stack.yaml': STACK,
  });
  expect(declared.stacks.has('wiki')).toBe(true);
});
