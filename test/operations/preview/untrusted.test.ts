// What previewing an unmerged branch must not do. Canaries show whether anything outside the branch was used.
import { mkdirSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { previewMerge } from '../../../src/operations/preview/preview-merge.ts';
import { restrictDependencies } from '../../../src/operations/preview/restricted-ports.ts';
import type { SimEnvironment } from '../../sim/sim-environment.ts';
import { compose, deployFleet, type Files, SECRET, stackFile } from './preview-fixture.ts';

const SHOP = 'stacks/shop/compose.yaml';
const STACK = 'stacks/shop/stack.yaml';
const SOPS_ENV =
  'A=ENC[AES256_GCM,data:AA==,iv:AA==,tag:AA==,type:str]\nsops_mac=ENC[AES256_GCM,data:AA==,iv:AA==,tag:AA==,type:str]\nsops_version=3.9.0\nsops_lastmodified=2024-01-01T00:00:00Z\n';

function createOverlay(sim: SimEnvironment, name = 'private.env'): void {
  const overlay = join(sim.dir, 'overlay');
  mkdirSync(join(overlay, 'stacks/shop'), { recursive: true });
  writeFileSync(join(overlay, 'stacks/shop', name), `TOKEN=${SECRET}\n`);
  sim.useOverlay(overlay);
}

/** Previews the files, and checks that the preview left no trace and read nothing private. */
async function preview(build: (canary: string) => Files, overlayFile?: string) {
  const { sim, open, secretReads } = await deployFleet({ [SHOP]: compose() }, (sim) => createOverlay(sim, overlayFile));
  const input = await open(build(join(sim.dir, 'overlay/stacks/shop/private.env')))();
  const { store, engine, jobs, net, hostFiles } = sim.deps;
  const forbidden = [
    vi.spyOn(hostFiles, 'read'),
    vi.spyOn(hostFiles, 'walk'),
    vi.spyOn(net, 'http'),
    vi.spyOn(net, 'lookup'),
    ...(['up', 'build', 'pull', 'exec', 'readRegistryDigest'] as const).map((name) => vi.spyOn(engine, name)),
    ...Object.keys(jobs).map((name) => vi.spyOn(jobs, name as 'close')),
  ];
  const readState = () => [store.values(''), store.resolved('shop'), store.events({}), store.runs({}), [...sim.hidden]];
  const before = readState();
  const report = await previewMerge(input);
  expect(forbidden.flatMap((spy): unknown[] => spy.mock.calls)).toEqual([]);
  expect(secretReads).toEqual([]);
  expect(readState()).toEqual(before);
  expect(JSON.stringify(report)).not.toContain(SECRET);
  expect(JSON.stringify(report)).not.toContain(`"${homedir()}"`);
  return { sim, outcomes: report?.stacks.map(({ outcome }) => outcome) };
}

it.each<[string, (canary: string) => Files]>([
  ['an env file in the overlay', () => ({ [SHOP]: compose('env_file: private.env') })],
  ['an absolute env file', (canary) => ({ [SHOP]: compose(`env_file: ${canary}`) })],
  [
    'absolute `envFiles`',
    (canary) => ({ [STACK]: stackFile(`envFiles: ["${canary}"]`), [SHOP]: compose('user: a$TOKEN') }),
  ],
  ['a label file in the overlay', () => ({ [SHOP]: compose('label_file: private.env') })],
  [
    'a secret file in the overlay',
    () => ({ [SHOP]: compose('secrets: [a]', 'secrets: { a: { file: private.env } }') }),
  ],
  ['an absolute config file', (canary) => ({ [SHOP]: compose('configs: [a]', `configs: { a: { file: ${canary} } }`) })],
  ['a SOPS env file', () => ({ [SHOP]: compose('env_file: a.env'), 'stacks/shop/a.env': SOPS_ENV })],
  ['a mounted SOPS file', () => ({ [SHOP]: compose('volumes: ["./a.env:/a:ro"]'), 'stacks/shop/a.env': SOPS_ENV })],
  ["the controller's home folder", () => ({ [SHOP]: compose('user: $HOME') })],
])('plans a stack with %s without reading it', async (_, build) => {
  expect((await preview(build)).outcomes).toEqual(['changed']);
});

it.each<[string, (canary: string) => Files]>([
  ['an include in the overlay', () => ({ [SHOP]: compose('', 'include: [private.env]') })],
  [
    'an env file outside the allowed folders',
    (canary) => ({ [SHOP]: compose(`env_file: ${canary}/../../../../a.env`) }),
  ],
  ['a remote include', () => ({ [SHOP]: compose('', 'include: ["oci://registry.invalid/a"]') })],
  ["the controller's environment", () => ({ [SHOP]: compose('user: $DOCKER_CONFIG') })],
  ['too many replicas', () => ({ [SHOP]: compose('deploy: { replicas: 1000000000 }') })],
])('does not preview a stack with %s', async (_, build) => {
  expect((await preview(build)).outcomes).toEqual(['not-previewed']);
});

it('shows no value of a deployed .env in the overlay, and ignores that file when another stack changes', async () => {
  expect((await preview(() => ({ [SHOP]: compose('user: $TOKEN') }), '.env')).outcomes).toEqual(['changed']);
  expect((await preview(() => ({ 'stacks/blog/compose.yaml': compose() }), '.env')).outcomes).toEqual(['changed']);
});

it('still reports a syntax error in a stack whose .env is in the overlay', async () => {
  expect((await preview(() => ({ [SHOP]: 'services: [' }), '.env')).outcomes).toEqual(['invalid']);
});

it('opens no secret reference, and runs no hook, build or pull', async () => {
  const { outcomes, sim } = await preview(() => ({
    [SHOP]: compose('environment: { A: "$A$B$C" }\n    pull_policy: always', '  job:\n    build: .\n'),
    'stacks/shop/Dockerfile': 'FROM scratch\n',
    [STACK]: stackFile(
      'vars: { A: "ref+env://A", B: "ref+file://b", C: "ref+vault://c" }\nhooks: { pre_update: [{ scale: { web: 0 } }] }',
    ),
  }));
  expect(outcomes).toEqual(['changed']);
  expect(await sim.evaluate()).toMatchObject([{ kind: 'evaluated', diff: { situation: 'same' } }]);
});

it('limits what a preview reads from git', async () => {
  const { sim } = await deployFleet({ [SHOP]: compose() });
  const large = new Uint8Array(50 * 1024 * 1024);
  const source = { spec: sim.source.spec, commit: vi.fn(), list: vi.fn(), blob: async () => large };
  const restricted = restrictDependencies(sim.deps, source, new AbortController().signal);
  await restricted.source.blob('a', large.length);
  await restricted.source.blob('b', large.length);
  await expect(restricted.source.blob('c', large.length)).rejects.toMatchObject({ code: 'NOT_PREVIEWED' });
});
