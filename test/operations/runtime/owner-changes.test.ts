// A commit corrects the owner of a volume, and nothing else does.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

let sim: SimEnvironment;

async function deploy(uid: number, version = 1): Promise<number> {
  sim.source.push({
    'apps/db/app.yaml': '{ apiVersion: windlass/v1, kind: App, version: "1" }',
    'apps/db/compose.yaml': `services: { db: { image: "windlass-test/web:${version}", volumes: ["data:/data:rw:0700:${uid}:0"] } }\nvolumes: { data: {} }`,
    'stacks/shop.yaml': '{ apiVersion: windlass/v1, kind: Stack, app: db }',
  });
  return (await sim.apply())?.failures.size ?? 0;
}

const getVolume = () => sim.world.engine.volumes.get('shop_data')!;

beforeEach(async () => {
  sim = new SimEnvironment();
  await deploy(26);
});
afterEach(() => sim.dispose());

it.each([
  ['keeps', 1],
  ['replaces', 2],
])('sets the owner with a commit that %s the container', async (_name, version) => {
  expect(await deploy(70, version)).toBe(0);
  expect(getVolume().owner?.uid).toBe(70);
});

it('returns to the old owner when an unfinished correction is reverted', async () => {
  const volume = getVolume();
  let { owner } = volume;
  const set = vi.fn((next: typeof owner) => {
    owner = next;
    if (next?.uid === 70) throw new Fault('ENGINE_REFUSED', 'the answer was lost');
  });
  Object.defineProperty(volume, 'owner', { get: () => owner, set });
  expect(await deploy(70)).toBe(1);
  expect(await deploy(26)).toBe(0);
  expect(owner?.uid).toBe(26);
});

it('leaves the owner that an earlier release did not change', async () => {
  const owner = { mode: '0700', uid: 999, gid: 0 };
  getVolume().owner = owner;
  sim.deps.state.volume.owners.put('shop_data', owner);
  expect(await deploy(26, 2)).toBe(0);
  expect(getVolume().owner).toEqual(owner);
});
