// The loader with the real Docker Compose and a real overlay folder. No engine is contacted.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { openCompose } from '../../../src/adapters/docker/compose/commands.ts';
import { run } from '../../../src/adapters/process/run.ts';
import type { LoadedFleet } from '../../../src/core/spec/loaded.ts';
import { FleetReader } from '../../../src/operations/source/fleet-reader.ts';
import { findRootStack, getRepositoryName } from '../../../src/operations/source/stack-names.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const compose = 'services:\n  web:\n    image: windlass-test/web:1\n';
const decrypt = vi.fn(async () => Buffer.from('COMPOSE_PROJECT_NAME=sealed\n'));
let sim: SimEnvironment;
let reader: FleetReader;
let plugin: ReturnType<typeof openCompose>;
let composeCalls: number;

beforeEach(() => {
  sim = new SimEnvironment();
  mkdirSync(overlayPath('a'), { recursive: true });
  sim.useOverlay(overlayPath(''));
  composeCalls = 0;
  plugin = openCompose({
    run,
    environment: process.env,
    host: { url: `unix://${sim.dir}/unused.sock`, certificates: null },
    limits: { resolveMs: 60_000, upMs: 0, buildMs: 0, modelBytes: 1_000_000 },
  });
  const resolve: typeof plugin.resolve = (input) => {
    composeCalls++;
    return plugin.resolve(input);
  };
  reader = new FleetReader({
    ...sim.deps,
    engine: { ...sim.deps.engine, resolve },
    providers: { sopsFiles: { decrypt } },
  });
});
afterEach(() => sim.dispose());

const overlayPath = (path: string): string => join(sim.dir, 'checkout', path);
const push = async (files: Record<string, string>): Promise<LoadedFleet> =>
  (await reader.read(sim.source.push(files))).fleet;

it('interpolates names and profiles, without calling Compose', async () => {
  const fleet = await push({
    'a/compose.yaml': `name: \${COMPOSE_PROJECT_NAME:-Shop}-\${STAGE}\n${compose}`,
    'a/.env': `STAGE=live\nCOMPOSE_PROFILES=\${STAGE},\${MORE:-db}\n`,
    'b/compose.yaml': `${compose}    volumes: ["\${DATA:-/srv}/b:/b"]\n`,
  });
  expect(fleet.stacks.get('shop-live')?.layout).toMatchObject({ profiles: ['live', 'db'] });
  expect(composeCalls).toBe(0);
});

it('follows includes, extends and mounts through variables', async () => {
  const fleet = await push({
    'a/compose.yaml':
      'include: [$DB]\nservices:\n  web:\n    extends: { file: $LIB/base.yaml, service: web }\n    volumes: ["$PWD/../conf:/conf"]\n',
    'a/.env': 'DB=../db/compose.yaml\nLIB=../lib\n',
    'db/compose.yaml': 'services: { db: { image: db, env_file: db.env } }',
    'db/db.env': '',
    'lib/base.yaml': compose,
    'conf/site': '',
  });
  expect([...fleet.stacks.keys()]).toEqual(['a']);
  expect(fleet.stacks.get('a')?.files.map(({ path }) => path)).toEqual([
    'a/.env',
    'a/compose.yaml',
    'conf/site',
    'db/compose.yaml',
    'db/db.env',
    'lib/base.yaml',
  ]);
  expect(composeCalls).toBe(0);
});

it('lets Compose decide about syntax that the YAML library rejects', async () => {
  const fleet = await push({
    'a/compose.yaml': `# Header\n---\nname: \${NAME:-shop}\n${compose}    restart: "no"# once\n    x-windlass: { oneShot: true }\n`,
    'b/compose.yaml': 'services:\n\tweb: {}\n',
  });
  expect(fleet.stacks.get('shop')?.extensions).toEqual({ web: { oneShot: true } });
  expect(fleet.broken.get('b')).toMatchObject([{ code: 'YAML_INVALID', place: { line: 2 } }]);
});

it('does not quote a malformed env file', async () => {
  writeFileSync(overlayPath('a/.env'), 'PASSWORD="hunter2-unterminated\n');
  const errors = (await push({ 'a/compose.yaml': `name: $NAME\n${compose}` })).broken.get('a');
  expect(errors).toMatchObject([{ code: 'COMPOSE_INVALID' }]);
  expect(JSON.stringify(errors)).not.toContain('hunter2');
});

it('limits what variables expand to', async () => {
  const lines = Array.from({ length: 100 }, (_, index) => `V${index + 1}=$V${index}$V${index}`);
  const fleet = await push({ 'a/compose.yaml': `name: $NAME\n${compose}`, 'a/.env': `V0=x\n${lines.join('\n')}` });
  expect(fleet.broken.get('a')).toMatchObject([{ code: 'COMPOSE_INVALID', summary: expect.stringContaining('4 MiB') }]);
});

it.each([
  ['$A-$B', 'A="one" B=\'two\' # comment\r\n'],
  ['$A-$B', '\ufeffexport\tA\u00a0: one\nONLY_A_NAME\n=nameless\nB="\\0170"\nlast words'],
  [`\${A:-one}-\${A-two}-\${A:+three}-\${A+four}-\${B:-\${C:-five}}`, 'A=$UNSET'],
  ['$A', `A=one\nB="first\nA=two\n"\nC=\${D:-a{b}\nE=$ $1\n`],
  [`\${A:?}\${B?}`, 'A=one\nB='],
  [`\${A:?why}x`, 'A='],
  [`\${A:-\${B?}}`, ''],
  [`\${A/x/y}`, 'A=one'],
  [`\${A:-one`, ''],
  ['$A', 'A=one\nB C=two\n'],
  ['$A', 'A=one\nB="two"!\n'],
  ['$A', "A=one\nB='two\n"],
  ['$A', `A=one\nB=\${C:?}\n`],
  ['$A', `A=one\nB=\${}\n`],
])('takes the name %j with the .env %j as Compose does', async (template, dotenv) => {
  writeFileSync(overlayPath('a/.env'), dotenv);
  const text = `x-name: ${JSON.stringify(template)}\n${compose}`;
  const expected = await plugin
    .resolve({ project: 'a', directory: overlayPath('a'), files: [], text, profiles: [], environment: {} })
    .then(
      (model) => JSON.parse(model)['x-name'],
      (error) => error.code,
    );
  const fleet = await push({ 'a/compose.yaml': text.slice('x-'.length) });
  expect([...fleet.stacks.keys()][0] ?? [...fleet.broken.values()][0]?.[0]?.code).toBe(expected);
});

it('decrypts a .env only if it holds a Compose setting', async () => {
  const sealed = (name: string): string =>
    `${name}=ENC[AES256_GCM,data:eA==,iv:eA==]\nsops_mac=ENC[AES256_GCM,data:eA==]\n`;
  const fleet = await push({
    'a/compose.yaml': compose,
    'a/.env': sealed('COMPOSE_PROJECT_NAME'),
    'b/compose.yaml': compose,
    'b/.env': sealed('PASSWORD'),
  });
  expect([...fleet.stacks.keys()]).toEqual(['b', 'sealed']);
  expect(decrypt).toHaveBeenCalledTimes(1);
});

it('notices overlay changes that affect the layout, without a commit', async () => {
  const commit = sim.source.push({ 'a/compose.yaml': compose });
  const snapshot = await reader.read(commit);
  writeFileSync(overlayPath('a/.env'), 'TZ=UTC');
  expect(await reader.hasChanged(snapshot)).toBe(false);
  writeFileSync(overlayPath('a/.env'), 'COMPOSE_PROFILES=debug');
  writeFileSync(overlayPath('a/compose.override.yaml'), compose);
  expect(await reader.hasChanged(snapshot)).toBe(true);
  expect((await reader.read(commit)).fleet.stacks.get('a')?.layout).toMatchObject({
    files: ['a/compose.yaml', 'a/compose.override.yaml'],
    profiles: ['debug'],
  });
});

it('keeps a deployed stack when the overlay renames it or no longer selects it', async () => {
  writeFileSync(overlayPath('a/.env'), 'COMPOSE_FILE=prod.yaml\nCOMPOSE_PROJECT_NAME=shop');
  await push({ 'a/prod.yaml': compose });
  await sim.apply();
  writeFileSync(overlayPath('a/.env'), 'COMPOSE_FILE=prod.yaml\nCOMPOSE_PROJECT_NAME=store');
  expect(await push({})).toMatchObject({ layers: [['shop']], diagnostics: [{ code: 'NAME_KEPT' }] });
  rmSync(overlayPath('a/.env'));
  expect((await push({})).broken.get('shop')).toMatchObject([{ code: 'REFERENCE_MISSING' }]);
});

it('keeps the folder name of a deployed stack whose `name` has a variable', async () => {
  await push({ 'a/compose.yaml': compose });
  await sim.apply();
  expect((await push({ 'a/compose.yaml': `name: \${NAME:-shop}\n${compose}` })).layers).toEqual([['a']]);
});

it('recognises a running `root` that the database has lost', async () => {
  await push({ 'compose.yaml': `name: root\n${compose}` });
  await sim.apply();
  sim.deps.store.deleteApplied('root');
  expect((await push({ 'compose.yaml': compose })).rootStack).toBe('root');
});

it('finds the stack behind `root` before and after its first deploy', async () => {
  expect(await findRootStack(sim.deps, null, () => push({ 'compose.yaml': compose }))).toBe('memory');
  await sim.apply();
  expect(await findRootStack(sim.deps, null, async () => null)).toBe('memory');
});

it.each(['https://example.invalid/team/lab.git/', 'git@example.invalid:lab.git', '/srv/lab/.git', '/srv/lab'])(
  'names the repository at %s',
  (url) => expect(getRepositoryName(url)).toBe('lab'),
);
