// `doctor` names what a deployed stack needs from its operator, and stops once that is done.
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are the variables of Compose
import { afterEach, beforeEach, expect, it } from 'vitest';
import type { CheckResult } from '../../../src/app/system/doctor/check-result.ts';
import { getTreeDir } from '../../../src/operations/stack-paths.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { windlass } from '../fake-terminal.ts';

const CHECKS = ['stacks', 'holds', 'secrets', 'ports', 'exclusions', 'undeclared', 'storage', 'upgrade'];
const WEB = 'windlass-test/busybox:1';
let sim: SimEnvironment;

beforeEach(() => {
  sim = new SimEnvironment();
  sim.world.addImage('postgres:17');
});
afterEach(() => sim.dispose());

const declareService = (service: object): string => JSON.stringify({ services: { web: { image: WEB, ...service } } });
const declareStack = (fields: object): string =>
  JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Stack', ...fields });

async function apply(files: Record<string, string | null>, ...args: string[]): Promise<number> {
  sim.source.push(files);
  return (await windlass(sim, ['apply', '--yes', ...args])).code;
}

async function listWarnings(): Promise<readonly string[]> {
  const results: CheckResult[] = JSON.parse((await windlass(sim, ['doctor', '-o', 'json'])).out);
  const own = results.filter(({ check }) => CHECKS.includes(check));
  for (const result of own) expect(result).toMatchObject({ ok: true, warning: true });
  return own.map(({ check }) => check);
}

it('names a hold, then the blank secret that was accepted, and nothing once it may be empty', async () => {
  const blank = { 'shop/compose.yaml': declareService({ environment: { DB_PASSWORD: '${PW}' } }) };
  expect(await apply(blank)).toBe(1);
  expect(await listWarnings()).toEqual(['holds']);
  expect(await apply({}, 'shop', '--accept-loss')).toBe(0);
  // An earlier release has recorded no traced values.
  const applied = sim.deps.store.applied('shop')!;
  const { values: _values, ...desired } = applied.desired;
  sim.deps.store.putApplied({ ...applied, desired });
  expect(await listWarnings()).toEqual(['secrets']);
  expect(await apply({ 'shop/compose.yaml': declareService({ environment: { DB_PASSWORD: '${PW:-}' } }) })).toBe(0);
  expect(await listWarnings()).toEqual([]);
});

it('names an exclusion that starts with `!`', async () => {
  await apply({ 'shop/compose.yaml': declareService({ volumes: ['./data:/data'] }) });
  await apply({ 'shop/stack.yaml': declareStack({ backup: { exclude: { './data': ['*', '!keep'] } } }) });
  expect(await listWarnings()).toEqual(['exclusions']);
});

it('names a stack that is backed up although git no longer declares it', async () => {
  await apply({ 'shop/compose.yaml': declareService({}), 'blog/compose.yaml': declareService({}) });
  sim.deps.state.stack.backupSchedules.put('shop', { schedule: 'daily', sinceMs: sim.clock.nowMs() });
  expect(await listWarnings()).toEqual([]);
  sim.source.push({ 'shop/compose.yaml': null });
  await windlass(sim, ['apply', '--yes', 'blog']);
  expect(await listWarnings()).toEqual(['undeclared']);
});

it.each([
  { what: 'two database servers', image: 'postgres:17', target: '/var/lib/postgresql/data', found: ['storage'] },
  { what: 'the dumps of two servers', image: 'postgres:17', target: '/backups', found: [] },
  { what: 'two applications', image: WEB, target: '/data', found: [] },
])('judges one host folder for $what', async ({ image, target, found }) => {
  const compose = declareService({ image, volumes: [`${sim.dir}:${target}`] });
  await apply({ 'shop/compose.yaml': compose });
  expect(await apply({ 'blog/compose.yaml': compose }, 'blog', '--accept-loss')).toBe(0);
  expect(await listWarnings()).toEqual(found);
});

it('names two stacks of one Compose file only if they write to the same relative folder', async () => {
  await apply({
    'shop/compose.yaml': declareService({ volumes: ['./data:/data'] }),
    'shop/stack.yaml': declareStack({}),
    'stacks/beta.yaml': declareStack({ files: ['../shop/compose.yaml'] }),
  });
  expect(await listWarnings()).toEqual([]);
  // An earlier release has given both stacks the same folder.
  const { store, state } = sim.deps;
  const [shop, beta] = [store.applied('shop')!, store.applied('beta')!];
  const mountRoots = [{ root: getTreeDir(sim.dir, 'shop'), path: 'shop/data' }];
  store.putApplied({ ...beta, desired: { ...beta.desired, mountRoots } });
  state.stack.storage.put('beta', state.stack.storage.get(shop.stack)!);
  expect(await listWarnings()).toEqual(['storage']);
});

it('names a stack whose last backup is from an earlier release, but not from an earlier patch', async () => {
  new SimArchives(sim);
  const runAs = (version: string) => Object.assign(sim.deps.settings, { version });
  runAs('0.8.3');
  await apply({ 'shop/compose.yaml': declareService({}) });
  expect((await windlass(sim, ['backup', 'shop'])).code).toBe(0);
  runAs('0.8.4');
  expect(await listWarnings()).toEqual([]);
  runAs('0.9.0');
  expect(await listWarnings()).toEqual(['upgrade']);
  expect((await windlass(sim, ['backup', '--all'])).code).toBe(0);
  expect(await listWarnings()).toEqual([]);
});
