// Every kind of mount on the real engine: write, back up, damage, restore, and compare bytes, owners and modes.
import { cpSync, existsSync, mkdirSync, readdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import { readArchive } from '../../src/operations/archive/read-archive.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import type { OperationContext } from '../../src/operations/context.ts';
import { drill } from '../../src/operations/restore/drill/drill.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { createAppContext } from '../integration/app-context.ts';
import { PROTECTED } from '../protect.ts';

const STACK = 'wlt-mounts';
const EXTERNAL = 'wlt-mounts-shared';
const { signal } = new AbortController();
const fleet = new Fleet({ settings: PROTECTED });
/** This fleet pulls the commits of the first one, and so has the same settings. */
const bare = new Fleet({ settle: '100ms' });
const overlay = join(fleet.dir, 'overlay');
const host = join(fleet.dir, 'srv');

/** The name, the source in the Compose file, the path in the container, the type in the coverage, and whether it is a file. */
const MOUNTS: readonly (readonly [string, string, string, string, 'file'?])[] = [
  ['a named volume', 'data', '/m/named', 'volume'],
  ['an external volume', 'shared', '/m/external', 'external-volume'],
  ['an anonymous volume', '', '/m/anonymous', 'anonymous-volume'],
  ['a project folder', './uploads', '/m/uploads', 'project-path'],
  ['a mount inside a mounted folder', './uploads/thumbs', '/m/thumbs', 'project-path'],
  ['a folder with tracked files', './config', '/m/config', 'project-path'],
  ['a folder behind a committed link', './current', '/m/current', 'project-path'],
  ['a tracked file', './app.ini', '/m/app.ini', 'project-path', 'file'],
  ['an overlay folder', './db', '/m/db', 'overlay-path'],
  ['an overlay folder outside the project', '../media', '/m/media', 'overlay-path'],
  ['an overlay file', './acme.json', '/m/acme.json', 'overlay-path', 'file'],
  ['a host folder', `${host}/appdata`, '/m/appdata', 'host-path'],
  ['a host file', `${host}/app.db`, '/m/app.db', 'host-path', 'file'],
];

const opened: OpenDependencies[] = [];
let ctx: OperationContext;
let archive: string;
let written: Record<string, string>;

const shell = (stack: string, script: string): string => docker('exec', `${stack}-app-1`, 'sh', '-ec', script);

/** Lists the owner, mode, link target and content of everything in each mount. */
function readMounts(stack: string): Record<string, string> {
  const list = (path: string): string =>
    `find ${path} | sort | xargs stat -c '%N %u:%g %a %F'; find ${path} -type f | sort | xargs -r sha256sum; echo ---`;
  const listings = shell(stack, MOUNTS.map(([, , path]) => list(path)).join('\n')).split('---');
  return Object.fromEntries(MOUNTS.map(([name], index) => [name, listings[index]?.trim() ?? '']));
}

function writeMounts(stack: string, uid: number): void {
  const steps = MOUNTS.map(([, , path, , isFile], index) => {
    const file = isFile ? path : `${path}/rows-${uid}`;
    const link = isFile ? '' : `ln -s /run/db.sock ${path}/link-${uid}; chown ${uid}:${index} ${path};`;
    return `head -c 3000 /dev/urandom >${file}; ${link} chown ${uid}:${index} ${file}; chmod 640 ${file}`;
  });
  shell(stack, `${steps.join('\n')}\necho saved-${uid} >/m/config/settings`);
}

async function open({ bare: url, state: stateDir }: Fleet, hostRoots: readonly string[]): Promise<OperationContext> {
  const source = { name: 'main', url, ref: 'main' };
  const settings = { settleMs: 100, settleSamples: 1, archives: { hostRoots } };
  const deps = await openDependencies({
    stateDir,
    source,
    ...settings,
    ...(stateDir === fleet.state ? { overlay } : {}),
  });
  opened.push(deps);
  return createAppContext(deps);
}

const allowing = (hostRoots: readonly string[]): OperationContext =>
  createAppContext({ ...ctx.deps, settings: { ...ctx.deps.settings, hostRoots } });

async function runCli(...args: string[]): Promise<void> {
  const { code, out, err } = await fleet.windlass(...args, '--overlay', overlay);
  expect(code, out + err).toBe(0);
}

async function restoreAs(target: string, context = ctx, request = { stack: STACK, archive }): Promise<void> {
  const planned = await planRestore(context, { ...request, target, safety: 'none' }, signal);
  if (planned.kind === 'wait') throw new Error(planned.why);
  await restore(context, planned.plan, { signal, backup: () => Promise.reject(new Error('no safety archive')) });
}

beforeAll(async () => {
  fleet.owns(
    STACK,
    ...['copy', 'drill', 'late', 'late-boot1', 'twin', 'twin-boot1'].map((suffix) => `${STACK}-${suffix}`),
  );
  fleet.removeLeftovers();
  docker('volume', 'rm', '--force', EXTERNAL);
  docker('volume', 'create', EXTERNAL);
  for (const folder of [join(overlay, 'shop/db'), join(overlay, 'media'), join(host, 'appdata')])
    mkdirSync(folder, { recursive: true });
  for (const file of [join(overlay, 'shop/acme.json'), join(host, 'app.db')]) writeFileSync(file, 'seed');
  const volumes = MOUNTS.map(([, source, path]) => (source ? `${source}:${path}` : path));
  const hasRows = MOUNTS.map(
    ([, , path, , isFile]) => `test $(stat -c %u ${isFile ? path : `${path}/rows-1001`}) = 1001`,
  );
  fleet.push({
    'shop/compose.yaml': `services:
  app:
    image: windlass-test/busybox:1
    command: sleep 1d
    stop_grace_period: 0s
    network_mode: none
    volumes: ${JSON.stringify(volumes)}
volumes: { data: {}, shared: { external: true, name: ${EXTERNAL} } }
`,
    'shop/stack.yaml': `apiVersion: windlass/v1
kind: Stack
name: ${STACK}
backup: { hostPaths: [${host}], externalVolumes: [shared] }
hooks:
  test: [{ exec: { service: app, command: [sh, -ec, ${JSON.stringify(hasRows.join('; '))}] } }]
`,
    'shop/app.ini': 'as in git',
    'shop/config/settings': 'as in git',
    'shop/config/install.php': 'removes itself',
    'shop/releases/one/index': 'as in git',
  });
  symlinkSync('releases/one', join(fleet.clone, 'shop/current'));
  fleet.push({});
  await runCli('apply', '--yes');
  ctx = await open(fleet, [host]);
  writeMounts(STACK, 1001);
  shell(STACK, 'rm /m/config/install.php');
  written = readMounts(STACK);
  ({ archive } = await backup(ctx, STACK, { signal }));
  shell(STACK, 'rm /m/*/rows-1001');
  writeMounts(STACK, 2002);
});

afterAll(async () => {
  for (const deps of opened) await deps.close();
  await fleet.dispose();
  await bare.dispose();
  docker('volume', 'rm', '--force', EXTERNAL);
});

it('lists each mount as captured', async () => {
  const { mounts = [] } = (await readArchive(ctx.deps.archives!, archive)).manifest;
  expect(mounts.map(({ target, type, status }) => [target, type, status]).sort()).toEqual(
    MOUNTS.map(([, , path, type]) => [path, type, 'captured']).sort(),
  );
});

it('gives a clone and a drill their own data, and leaves the original alone', async () => {
  const damaged = readMounts(STACK);
  const copy = `${STACK}-copy`;
  await restoreAs(copy, allowing([]));
  expect(readMounts(copy)).toEqual(written);
  const { archive: ofCopy } = await backup(ctx, copy, { signal });
  writeMounts(copy, 3003);
  await restoreAs(copy, ctx, { stack: copy, archive: ofCopy });
  expect(readMounts(copy)).toEqual(written);
  expect((await drill(allowing([]), STACK, { signal })).outcome).toBe('verified');
  expect(readMounts(STACK)).toEqual(damaged);
});

it('refuses to restore a host path whose real path is not below an allowed root', async () => {
  const refusal = { code: 'PAYLOAD_NO_WAY', data: { reason: 'root-not-allowed' } };
  await expect(restoreAs(STACK, allowing([]))).rejects.toMatchObject(refusal);
  const elsewhere = join(fleet.dir, 'elsewhere');
  mkdirSync(elsewhere);
  renameSync(join(host, 'appdata'), join(host, 'aside'));
  symlinkSync(elsewhere, join(host, 'appdata'));
  try {
    await expect(restoreAs(STACK)).rejects.toMatchObject(refusal);
    expect(readdirSync(elsewhere)).toEqual([]);
  } finally {
    rmSync(join(host, 'appdata'));
    renameSync(join(host, 'aside'), join(host, 'appdata'));
  }
});

describe('a restore in place', () => {
  let restored: Record<string, string>;
  beforeAll(async () => {
    await restoreAs(STACK);
    restored = readMounts(STACK);
  });

  it.each(MOUNTS.map(([name]) => name))('brings back %s', (name) => {
    expect(written[name]).toContain(' 1001:');
    expect(restored[name]).toBe(written[name]);
  });

  it('writes to the declared paths on the host', () => {
    for (const folder of [join(overlay, 'shop/db'), join(overlay, 'media'), join(host, 'appdata')])
      expect(readdirSync(folder).sort()).toEqual(['link-1001', 'rows-1001']);
  });
});

describe('a stack that boots twice, after a failed deploy', () => {
  const name = `${STACK}-late`;
  const twin = `${STACK}-twin`;
  const folder = join(host, 'late');
  const outside = join(fleet.dir, 'outside');
  const compose = (mounts: string, services = ''): string => `services:
  app:
    image: windlass-test/busybox:1
    command: [sh, -c, 'echo boot | tee -a /host/boots >>/anonymous/boots; touch /ready; exec sleep 1d']
    healthcheck: { test: [CMD, test, -e, /ready], interval: 1m, start_period: 10m, start_interval: 200ms }
    stop_grace_period: 0s
    network_mode: none
    volumes: [${folder}:/host, ${folder}/inner:/inner, /anonymous${mounts}]
  ${services}
volumes: { uploads: {} }
`;
  const countBoots = (stack: string): string => shell(stack, 'echo $(wc -l </host/boots) $(wc -l </anonymous/boots)');
  let request: { stack: string; archive: string };

  beforeAll(async () => {
    mkdirSync(outside);
    fleet.push({
      'late/compose.yaml': compose(''),
      'late/stack.yaml': `apiVersion: windlass/v1
kind: Stack
name: ${name}
backup: { hostPaths: [${folder}] }
# The gate would keep the broken update from the live stack.
safeUpdates: false
hooks: { pre_restore: [{ sleep: 1ms }] }
`,
    });
    await runCli('apply', name, '--yes');
    const broken = 'broken: { image: windlass-test/busybox:1, network_mode: none, command: "false" }';
    fleet.push({ 'late/compose.yaml': compose(', uploads:/uploads', broken) });
    expect((await fleet.windlass('apply', name, '--yes', '--overlay', overlay)).code).not.toBe(0);
    shell(name, `echo photo >/uploads/one; rmdir /host/inner; ln -s ${outside} /host/inner`);
    request = { stack: name, archive: (await backup(ctx, name, { signal })).archive };
    shell(name, 'echo damaged >/uploads/one');
  });

  afterAll(() => void fleet.push({ late: null }));

  it('lets no mount of a copy follow a link that the service has made', async () => {
    await restoreAs(twin, ctx, request);
    shell(twin, 'touch /inner/written');
    expect(readdirSync(outside)).toEqual([]);
  });

  it('boots first on the staged data, and restores the volume that only the failed deploy mounts', async () => {
    await restoreAs(name, ctx, request);
    // The archive has the boots of both deploys, and the restore adds two.
    expect(countBoots(name)).toBe('4 4');
    const reader = ['run', '--rm', '--network=none', `--volume=${name}_uploads:/v`, 'windlass-test/busybox:1'];
    expect(docker(...reader, 'cat', '/v/one')).toBe('photo');
  });
});

it('recovers everything from the archive alone, and keeps it once the stack follows git', async () => {
  docker('rm', '--force', '--volumes', `${STACK}-app-1`);
  docker('volume', 'rm', EXTERNAL, `${STACK}_data`);
  for (const folder of [host, overlay]) rmSync(folder, { recursive: true });
  bare.git(bare.clone, 'pull', '-q', fleet.bare, 'main');
  bare.push({});
  for (const name of ['archives', 'archive-signing.pem'])
    cpSync(join(fleet.state, name), join(bare.state, name), { recursive: true });
  await restoreAs(STACK, await open(bare, [host]));
  expect(readMounts(STACK)).toEqual(written);
  expect(existsSync(join(host, 'appdata/rows-1001'))).toBe(true);
  for (const args of [
    ['resume', STACK],
    ['apply', '--yes'],
  ]) {
    const { code, out, err } = await bare.windlass(...args);
    expect(code, out + err).toBe(0);
  }
  expect(readMounts(STACK)).toEqual(written);
});
