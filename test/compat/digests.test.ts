// Digests that outlive an upgrade: saved plans, holds, container labels and approved requests all name them.
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { computeRestoreDigest, planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { never, RestoreWorld } from '../sim/restore-world.ts';
import { RELEASE, readGolden, unpackRelease } from './release.ts';

const PINNED = JSON.parse(readFileSync(join(RELEASE, 'digests.json'), 'utf8'));
const IMAGE = 'image: "windlass-test/busybox:1"';
const FILES = {
  'stacks/plain/compose.yaml': `services: { web: { ${IMAGE}, volumes: ["data:/data"] } }\nvolumes: { data: {} }\n`,
  'stacks/files/compose.yaml': `services: { web: { ${IMAGE}, volumes: ["./motd:/motd:ro", "./data:/data"] } }\n`,
  'stacks/files/motd': 'hello\n',
  'stacks/files/data/.gitkeep': '',
  'stacks/vars/compose.yaml': `services: { web: { ${IMAGE}, env_file: app.env, environment: { A: "\${A}", B: "\${B}" } } }\n`,
  'stacks/vars/app.env': 'PASSWORD=in-git\n',
  'stacks/vars/.env': 'B=two\n',
  'stacks/vars/stack.yaml':
    'apiVersion: windlass/v1\nkind: Stack\nvars: { A: 1 }\nhooks: { pre_install: [{ sleep: 1s }] }\n',
};

let world: RestoreWorld;
beforeEach(() => {
  world = new RestoreWorld();
});
afterEach(() => world.sim.dispose());

it('computes the source, desired and plan digests of release 0.1.0', async () => {
  const { sim } = world;
  // Bind sources are hashed, so the state path must be fixed. Planning writes nothing there.
  sim.deps = { ...sim.deps, settings: { ...sim.deps.settings, stateDir: '/nonexistent/windlass' } };
  const { fleet } = await sim.ctx.reader.read(sim.source.push(FILES));
  const plan = JSON.parse((await windlass(sim, ['plan', '-o', 'json'])).out);
  const digests = {
    source: [...fleet.stacks.values()].map(({ name, sourceDigest }) => [name, sourceDigest]),
    desired: plan.stacks.map(({ stack, desired }: Record<string, string>) => [stack, desired]),
    plan: plan.digest,
  };
  expect(digests).toEqual(PINNED.deploy);
});

it.each(['pin-shop', 'pin-copy'])('computes the digest of release 0.1.0 for a restore as %s', async (target) => {
  const folder = unpackRelease();
  try {
    const { deps: house } = world.sim;
    const store = new DirStore({ directory: join(folder, 'state/archives') });
    const ctx = new OperationContext({ ...house, archives: { ...house.archives!, store, check: () => 'key' } });
    const { archive } = readGolden('request').output.claimed.request;
    const planned = await world.sim.run(planRestore(ctx, { stack: 'pin-shop', target, archive }, never));
    expect(planned.kind === 'plan' && computeRestoreDigest(planned.plan)).toBe(PINNED.restore[target]);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});
