// The fleets whose digests are pinned. scripts/pin-release.ts passes in a release's modules, and the tests today's.

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import type { readBundledApps } from '../../src/bootstrap/package-files.ts';
import type { OperationContext } from '../../src/operations/context.ts';
import type { computeRestoreDigest, planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import type { windlass } from '../cli/fake-terminal.ts';
import type { RestoreWorld } from '../sim/restore-world.ts';
import { withoutCorrections } from './released-apps.ts';

export interface Modules {
  readonly DirStore: typeof DirStore;
  readonly OperationContext: typeof OperationContext;
  readonly RestoreWorld: typeof RestoreWorld;
  readonly computeRestoreDigest: typeof computeRestoreDigest;
  readonly planRestore: typeof planRestore;
  readonly readBundledApps: typeof readBundledApps;
  readonly windlass: typeof windlass;
}

export interface Fleet {
  readonly files: Readonly<Record<string, string>>;
  readonly nodes?: readonly string[];
  readonly overlay?: Readonly<Record<string, string>>;
}

const IMAGE = 'image: "windlass-test/busybox:1"';
const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';

export const FIRST_FLEET: Fleet = {
  files: {
    'stacks/plain/compose.yaml': `services: { web: { ${IMAGE}, volumes: ["data:/data"] } }\nvolumes: { data: {} }\n`,
    'stacks/files/compose.yaml': `services: { web: { ${IMAGE}, volumes: ["./motd:/motd:ro", "./data:/data"] } }\n`,
    'stacks/files/motd': 'hello\n',
    'stacks/files/data/.gitkeep': '',
    'stacks/vars/compose.yaml': `services: { web: { ${IMAGE}, env_file: app.env, environment: { A: "\${A}", B: "\${B}" } } }\n`,
    'stacks/vars/app.env': 'PASSWORD=in-git\n',
    'stacks/vars/.env': 'B=two\n',
    'stacks/vars/stack.yaml': `${STACK}vars: { A: 1 }\nhooks: { pre_install: [{ sleep: 1s }] }\n`,
  },
};

export const SECOND_FLEET: Fleet = {
  files: {
    ...FIRST_FLEET.files,
    'stacks/agent/compose.yaml': `services: { web: { ${IMAGE}, volumes: ["./motd:/motd:ro"] } }\n`,
    'stacks/agent/motd': 'hello\n',
    'stacks/agent/stack.yaml': `${STACK}nodes: [local, attic]\n`,
    'stacks/private/compose.yaml': `services: { web: { ${IMAGE}, environment: { TOKEN: "\${TOKEN}" } } }\n`,
    'stacks/cluster/compose.yaml': `services: { web: { ${IMAGE}, configs: [motd] } }\nconfigs: { motd: { file: motd } }\n`,
    'stacks/cluster/motd': 'hello\n',
    'stacks/cluster/stack.yaml': `${STACK}runtime: swarm\n`,
    'stacks/cache.yaml': `${STACK}app: redis\nvars: { image: "windlass-test/busybox:1" }\n`,
    'stacks/db.yaml': `${STACK}app: postgres\nvars: { image: "windlass-test/busybox:1" }\n`,
  },
  nodes: ['attic'],
  overlay: { 'stacks/private/.env': 'TOKEN=not-in-git\n' },
};

/** Prepares a simulator for the fleet, and returns the revision that declares it. */
export function declareFleet(world: RestoreWorld, { files, nodes = [], overlay }: Fleet) {
  const { sim } = world;
  for (const node of nodes) world.addNode(node);
  for (const [path, text] of Object.entries(overlay ?? {})) {
    mkdirSync(join(sim.dir, 'overlay', path, '..'), { recursive: true });
    writeFileSync(join(sim.dir, 'overlay', path), text);
  }
  if (overlay) sim.useOverlay(join(sim.dir, 'overlay'));
  world.restart();
  return sim.source.push(files);
}

export async function computeDeployDigests(modules: Modules, declared: Fleet, selectTemplates = withoutCorrections) {
  const world = new modules.RestoreWorld();
  const { sim } = world;
  try {
    const revision = declareFleet(world, declared);
    // Bind sources are hashed, so the state path must be fixed. Planning writes nothing there.
    const settings = { ...sim.deps.settings, stateDir: '/nonexistent/windlass', bundled: modules.readBundledApps() };
    sim.deps = { ...sim.deps, settings };
    const { fleet } = await new modules.OperationContext(sim.deps).reader.read(revision);
    // The pinned plan installs the templates that deployed stacks keep. A new stack gets the corrected ones.
    sim.deps = { ...sim.deps, settings: { ...settings, bundled: selectTemplates(settings.bundled) } };
    const { code, out, err } = await modules.windlass(sim, ['plan', '-o', 'json']);
    if (code !== 0) throw new Error(`the plan failed: ${err}${out}`);
    const plan = JSON.parse(out);
    return {
      source: [...fleet.stacks.values()].map(({ name, sourceDigest }) => [name, sourceDigest]),
      desired: plan.stacks.map(({ stack, desired }: Record<string, string>) => [stack, desired]),
      plan: plan.digest,
    };
  } finally {
    sim.dispose();
  }
}

export interface Restore {
  readonly stack: string;
  readonly target: string;
  readonly archive: string;
  /** The archived images that the engine has. */
  readonly imageIds?: readonly string[];
}

/** Plans the restore of an archive in `directory` on a simulator without stacks. */
export async function computeArchiveDigest(
  modules: Modules,
  directory: string,
  { imageIds = [], ...request }: Restore,
): Promise<string> {
  const world = new modules.RestoreWorld();
  try {
    const [, node = 'local'] = request.target.split('@');
    const { engine } = (node === 'local' ? world.node(node) : world.addNode(node)).world;
    for (const id of imageIds) engine.addImage({ id, digests: [], labels: {}, behaviour: null }, null);
    const { deps } = world.sim;
    const archives = { ...deps.archives!, store: new modules.DirStore({ directory }), check: () => 'key' };
    const ctx = new modules.OperationContext({ ...deps, archives });
    const planned = await world.sim.run(modules.planRestore(ctx, request, new AbortController().signal));
    if (planned.kind !== 'plan') throw new Error(`cannot plan the restore: ${JSON.stringify(planned)}`);
    return modules.computeRestoreDigest(planned.plan);
  } finally {
    world.sim.dispose();
  }
}
