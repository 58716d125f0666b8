// Addresses stacks on several nodes from the command line, with simulated engines and the real vault.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { type EmbeddedVault, openVault } from '../../src/adapters/vault/embedded.ts';
import { openAgeIdentity } from '../../src/adapters/vault/identity.ts';
import { App } from '../../src/app/app.ts';
import { EXIT } from '../../src/cli/exit-codes.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { type CliResult, windlass } from './fake-terminal.ts';

const COMPOSE = 'services: { web: { image: windlass-test/web:1, environment: ["A=$A", "B=$B"] } }';
const project = (folder: string, settings: string): Record<string, string> => ({
  [`${folder}compose.yaml`]: COMPOSE,
  [`${folder}stack.yaml`]: `apiVersion: windlass/v1\nkind: Stack\nname: shop\n${settings}\n`,
});

let sim: SimEnvironment;
let vault: EmbeddedVault;
beforeEach(() => {
  sim = new SimEnvironment();
  for (const world of [sim.world, sim.addNode('attic')]) world.addImage('windlass-test/web:1');
  const redactor = { add() {} };
  const identity = openAgeIdentity({ directory: sim.dir, redactor });
  vault = openVault({ directory: sim.dir, clock: sim.clock, redactor, identity });
  sim.deps = { ...sim.deps, vault };
});
afterEach(() => {
  vault.close();
  sim.dispose();
});

const run = (line: string, input?: string): Promise<CliResult> =>
  windlass(sim, line.split(' '), input === undefined ? {} : { input });
const runJson = async (line: string) => JSON.parse((await run(`${line} -o json`)).out);
const listApplied = (): string[] =>
  sim.deps.store
    .allApplied()
    .map(({ stack }) => stack)
    .sort();

describe('a bare name', () => {
  it('addresses the only stack of that name on any node, as `root` does', async () => {
    sim.source.push(project('', 'node: attic'));
    expect(await run('apply shop --yes')).toMatchObject({ code: EXIT.done });
    for (const address of ['shop', 'shop@attic', 'root', 'root@attic'])
      expect(await runJson(`get ${address}`)).toMatchObject({ name: 'shop@attic' });
    expect((await run('get shop@local')).code).not.toBe(EXIT.done);
  });

  it('never picks one of two different stacks', async () => {
    sim.source.push({ ...project('a/', 'node: local'), ...project('b/', 'node: attic') });
    expect(await run('apply shop --yes')).toMatchObject({ code: EXIT.usage });
    expect(listApplied()).toEqual([]);
    await run('apply --stack shop@local --yes');
    expect(listApplied()).toEqual(['shop']);
    await run('apply shop --node attic --yes');
    expect(listApplied()).toEqual(['shop', 'shop@attic']);
    for (const line of ['stack stop shop', 'prune shop', 'rollback shop', 'vault rm A --scope stack/shop --yes'])
      expect(await run(line)).toMatchObject({
        code: EXIT.usage,
        err: expect.stringContaining('shop@local, shop@attic'),
      });
    await expect(new App(sim.deps).stacks.resolveAddress({ address: 'shop' })).rejects.toMatchObject({
      code: 'USAGE',
      data: { candidates: ['shop@local', 'shop@attic'] },
    });
  });

  it.each(['apply shop --yes', 'reconcile shop'])('selects all copies in `%s`, but not to stop them', async (line) => {
    sim.source.push(project('shop/', 'nodes: [attic, local]'));
    expect(await run(line)).toMatchObject({ code: EXIT.done });
    expect(listApplied()).toEqual(['shop', 'shop@attic']);
    expect(await run('stack stop shop')).toMatchObject({ code: EXIT.usage });
  });
});

describe('secrets', () => {
  const VARS = 'vars: { A: "@secret!", B: ref+vault://smtp }';
  const read = (key: string): Promise<(string | null)[]> =>
    Promise.all([vault.find(key, ['stack/shop']), vault.find(key, ['stack/shop@attic'])]);

  it('are set once for all copies, and generated for each', async () => {
    sim.source.push(project('shop/', `nodes: [local, attic]\n${VARS}`));
    await run('vault set smtp --scope stack/shop', 'shared-value');
    expect(await run('apply --yes')).toMatchObject({ code: EXIT.done });
    expect(await read('smtp')).toEqual(['shared-value', 'shared-value']);
    const [first, second] = await read('A');
    expect([first, second]).toEqual([expect.any(String), expect.any(String)]);
    expect(first).not.toBe(second);
  });

  it('are not shared with another stack of the same name', async () => {
    sim.source.push({ ...project('a/', VARS), ...project('b/', `node: attic\n${VARS}`) });
    await run('vault set smtp --scope stack/shop@local', 'local-value');
    await run('apply --yes');
    expect(listApplied()).toEqual(['shop']);
  });

  it('hold back a stack that changed its node until they are copied', async () => {
    sim.source.push(project('shop/', VARS));
    await run('vault set smtp', 'fleet-value');
    await run('vault set smtp --scope stack/shop', 'own-value');
    await run('apply --yes');
    const [generated] = await read('A');

    sim.source.push(project('shop/', `node: attic\n${VARS}`));
    const { out, err } = await run('apply --yes');
    expect(out + err).toContain('VAULT_SECRET_MISSING');
    expect([listApplied(), await read('A')]).toEqual([['shop'], [generated, null]]);

    await run('vault copy --from stack/shop@local --to stack/shop@attic');
    expect(await run('apply --yes')).toMatchObject({ code: EXIT.done });
    expect(listApplied()).toEqual(['shop@attic']);
    expect([(await read('A'))[1], (await read('smtp'))[1]]).toEqual([generated, 'own-value']);
  });
});

it('validates the stacks of other nodes with the local engine, and compares ports per node', async () => {
  sim.deps = { ...sim.deps, settings: { ...sim.deps.settings, acceptsAnyNode: true } };
  sim.source.push({
    ...project('shop/', 'nodes: [local, barn, shed]'),
    'shop/compose.yaml': 'services: { web: { image: windlass-test/web:1, ports: ["8080:80"] } }',
  });
  expect(await runJson('validate')).toMatchObject({ stacks: 3, diagnostics: [], faults: [] });
  expect(sim.deps.store.resolved('shop@barn')).toBeNull();
});

it('validates the stacks of other nodes on a host without an engine', async () => {
  sim.world.setReachable(false);
  sim.source.push(project('shop/', 'node: attic'));
  expect(await runJson('validate')).toMatchObject({ stacks: 1, faults: [] });
  sim.source.push(project('shop/', 'nodes: [attic, local]'));
  expect(await runJson('validate')).toMatchObject({ stacks: 2, faults: [{ code: 'ENGINE_UNREACHABLE' }] });
});

it('does not take the status of the fleet for a stack on a node named fleet', async () => {
  const { store } = sim.deps;
  sim.source.push(project('shop/', ''));
  await run('apply --yes');
  store.putConditions('@fleet', store.conditions('shop'));
  expect((await run('get')).out).toMatch(/^NAME +READY .*\n@fleet +True /);
  expect(await runJson('get --node local')).toMatchObject([{ name: 'shop' }]);
  sim.source.push(project('shop/', 'nodes: [local, attic]'));
  await run('apply --yes');
  expect((await run('get')).out).toMatch(/^NAME +NODE +READY .*\n@fleet +- +True /);
});
