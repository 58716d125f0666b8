// Backs up, drills and restores a stack on a real host behind sshd, next to data of the same names on the controller.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import { readArchive } from '../../src/operations/archive/read-archive.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import type { OperationContext } from '../../src/operations/context.ts';
import { unquiesceStack } from '../../src/operations/lifecycle/quiesce.ts';
import { drill } from '../../src/operations/restore/drill/drill.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore, resumeRestore } from '../../src/operations/restore/restore.ts';
import { RESTORE_GRACE_MS, removeExpiredData } from '../../src/operations/restore/retained-data.ts';
import type { Payloads } from '../../src/ports/payloads.ts';
import { putRetainedData } from '../../src/state/data-generations.ts';
import { buildTar, file, folder } from '../adapters/payload/tar-builder.ts';
import { docker, Fleet, until } from '../e2e/fleet.ts';
import type { Host } from '../hosts/host.ts';
import { type HostSet, startHosts } from '../hosts/host-set.ts';
import { createAppContext } from '../integration/app-context.ts';
import { PROTECTED } from '../protect.ts';

const PROJECT = 'wlt-node-data';
const STACK = `${PROJECT}@attic`;
const CONTAINER = `${PROJECT}-app-1`;
const { signal } = new AbortController();
const restoreOptions = { signal, backup: () => Promise.reject(new Error('no safety archive')) };
const fleet = new Fleet({ settings: PROTECTED });
const hostRoot = join(fleet.dir, 'srv');
const uploads = join(fleet.state, 'stacks', STACK, 'tree/shop/uploads');
const settings = join(uploads, '../config/app.ini');
const decoys = [uploads, join(hostRoot, 'media')];

const TREE = buildTar([
  folder('./', { mode: 0o750, uid: 26, gid: 27 }),
  file('./listed', 'acl', {
    uid: 999,
    mode: 0o740,
    pax: [['SCHILY.acl.access', 'user::rwx\nuser:1234:r--\ngroup::r--\nmask::r--\nother::---\n']],
  }),
  file('./tagged', 'x', { mode: 0o4755, pax: [['SCHILY.xattr.user.origin', 'here']] }),
  { path: './soft', type: '2', link: '/var/lib/elsewhere', mode: 0o777, uid: 999 },
]);
const TAR = "tar --format=posix --numeric-owner --xattrs --xattrs-include='*' --acls";

let hosts: HostSet<'attic'>;
let attic: Host;
let deps: OpenDependencies;
let ctx: OperationContext;
let folders: readonly string[];
let archive: string;
let archived: string;

const shell = (script: string): Promise<string> => attic.exec('sh', '-ec', script);
const isRunning = async () => (await attic.docker('inspect', '-f', '{{.State.Running}}', CONTAINER)) === 'true';
const listVolumes = async () => (await attic.docker('volume', 'ls', '-q')).split('\n').sort();

/** The digest covers names, contents, owners, modes, attributes, ACLs and holes. */
const describeData = (): Promise<string> =>
  shell(`for folder in ${folders.join(' ')}; do
    ${TAR} --sparse --sparse-version=0.0 --sort=name --pax-option=exthdr.name=%f,delete=atime,delete=ctime -c -C $folder . | sha256sum
  done
  stat -c '%u %a' ${hostRoot}/app.db; cat ${hostRoot}/app.db ${settings}`);

const damageData = (word: string): Promise<string> =>
  shell(`for folder in ${folders.join(' ')}; do rm -f $folder/tagged; echo ${word} > $folder/new; done
  echo ${word} | tee ${settings} > ${hostRoot}/app.db; chown 0 ${hostRoot}/app.db`).then(describeData);

const declareStack = (backup = {}): string =>
  stringify({ apiVersion: 'windlass/v1', kind: 'Stack', node: 'attic', backup: { hostPaths: [hostRoot], ...backup } });

async function apply(): Promise<void> {
  const { code, out, err } = await fleet.windlass('apply', '--yes');
  expect(code, out + err).toBe(0);
}

function withPayloads(override: (payloads: Payloads) => Partial<Payloads>): OperationContext {
  const ports = deps.nodePorts!.get('attic')!;
  const payloads = { ...ports.payloads!, ...override(ports.payloads!) };
  return createAppContext({ ...deps, nodePorts: new Map([...deps.nodePorts!, ['attic', { ...ports, payloads }]]) });
}

async function runRestore(id: string, context = ctx): Promise<void> {
  const planned = await planRestore(context, { stack: STACK, archive, safety: 'none' }, signal);
  if (planned.kind === 'wait') throw new Error(planned.why);
  await restore(context, planned.plan, { ...restoreOptions, id });
}

async function reconnect(): Promise<void> {
  await attic.restoreLink();
  await until(
    () =>
      ctx
        .forNode('attic')
        .deps.engine.info()
        .catch(() => null),
    Boolean,
  );
}

beforeAll(async () => {
  hosts = await startHosts(['attic'], { images: ['windlass-test/busybox:1'] });
  attic = hosts.hosts.attic;
  const nodes = { attic: attic.getSettings('ssh') };
  writeFileSync(join(fleet.dir, 'windlass.yaml'), stringify({ apiVersion: 'windlass/v1', kind: 'Controller', nodes }));
  // The absolute link must be followed in the node's file system, not in that of the helper container.
  await shell(`mkdir -p ${hostRoot}/disk/media; ln -s ${hostRoot}/disk/media ${hostRoot}/media
    echo rows > ${hostRoot}/app.db; chown 77 ${hostRoot}/app.db; chmod 640 ${hostRoot}/app.db`);
  fleet.push({
    'shop/compose.yaml': `name: ${PROJECT}
services:
  app:
    image: windlass-test/busybox:1
    command: sleep 1d
    network_mode: none
    stop_grace_period: 0s
    volumes: [./config:/config, data:/data, /anonymous, ./uploads:/uploads, ${hostRoot}/media:/media, ${hostRoot}/app.db:/app.db]
volumes: { data: {} }
`,
    'shop/config/app.ini': 'from git',
    'shop/stack.yaml': declareStack(),
  });
  await apply();
  const mounts: { Source: string }[] = JSON.parse(await attic.docker('inspect', '-f', '{{json .Mounts}}', CONTAINER));
  folders = mounts.map(({ Source }) => Source).filter((path) => !/(app\.db|config)$/.test(path));
  await shell(`for folder in ${folders.join(' ')}; do
    truncate -s 64M $folder/holes; echo end >> $folder/holes
    echo ${Buffer.from(TREE).toString('base64')} | base64 -d | ${TAR} -xp -C $folder
  done`);
  await shell(`echo saved > ${settings}`);
  archived = await describeData();
  docker('volume', 'create', `${PROJECT}_data`);
  for (const path of decoys) {
    mkdirSync(path, { recursive: true });
    writeFileSync(join(path, 'decoy'), 'controller');
  }
  deps = await openDependencies({
    stateDir: fleet.state,
    source: { name: 'main', url: fleet.bare, ref: 'main' },
    engines: nodes,
    archives: { hostRoots: [hostRoot] },
    settleMs: 100,
    settleSamples: 1,
  });
  ctx = createAppContext(deps);
});

afterAll(async () => {
  await deps?.close();
  await hosts?.stop();
  docker('volume', 'rm', '--force', `${PROJECT}_data`);
  await fleet.dispose();
});

it("archives the node's data of every kind, without its holes", async () => {
  ({ archive } = await backup(ctx, STACK, { signal }));
  const { payloads, notCaptured } = (await readArchive(deps.archives!, archive)).manifest;
  expect(payloads.map(({ kind, entries }) => `${kind} ${entries.count}`).sort()).toEqual([
    'anonymous 5',
    'bind 2',
    'bind 5',
    'host 2',
    'host 5',
    'volume 5',
  ]);
  expect([notCaptured, payloads.filter(({ plainBytes }) => plainBytes > 1024 * 1024)]).toEqual([[], []]);
  expect(await isRunning()).toBe(true);
});

it('drills the archive on the node and leaves nothing there', async () => {
  const volumes = await listVolumes();
  expect((await drill(ctx, STACK, { signal })).outcome).toBe('verified');
  expect([await listVolumes(), await describeData()]).toEqual([volumes, archived]);
  expect(attic.hasFile(join(fleet.state, 'stacks', `${PROJECT}-drill@attic`))).toBe(false);
});

it('puts the previous data back when the node returns from a cut in the middle of the switch', async () => {
  const damaged = await damageData('newer');
  let renames = 0;
  const cutting = withPayloads((payloads) => ({
    async renameData(from, to, signal) {
      const isRenamed = await payloads.renameData(from, to, signal);
      if (from.kind === 'volume' && ++renames === 3) await attic.cutLink();
      return isRenamed;
    },
  }));
  await expect(runRestore('cut', cutting)).rejects.toMatchObject({ code: 'RESTORE_FAILED' });
  await reconnect();
  await expect(resumeRestore(ctx, 'cut', restoreOptions)).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
  expect([await describeData(), await isRunning()]).toEqual([damaged, true]);
});

it('restores every attribute on the node, and later removes the replaced data there', async () => {
  const volumes = await listVolumes();
  await damageData('damaged');
  await runRestore('whole');
  expect([await describeData(), await isRunning()]).toEqual([archived, true]);

  const retained = deps.state.volume.retained.list();
  const paths = retained.filter(({ kind }) => kind === 'folder').map(({ name }) => name);
  expect(paths.map((path) => attic.hasFile(path))).toEqual([true, true, true, true]);
  for (const data of retained) putRetainedData(deps.state, { ...data, untilMs: data.untilMs - RESTORE_GRACE_MS });
  await removeExpiredData(ctx.forNode('attic'), signal);
  expect([paths.filter((path) => attic.hasFile(path)), await listVolumes()]).toEqual([[], volumes]);
});

it('stores no archive of a read that is cut, and restarts the service when the node returns', async () => {
  // The cut must meet a tar that is read while the service is stopped.
  fleet.push({ 'shop/stack.yaml': declareStack({ restic: [], quiesce: { app: 'stop' } }) });
  await apply();
  await attic.docker('exec', CONTAINER, 'dd', 'if=/dev/urandom', 'of=/data/large', 'bs=1M', 'count=128');
  const cutting = withPayloads((payloads) => ({
    read(source, options) {
      const { stream, done } = payloads.read(source, options);
      async function* cutAfterFirstChunk(): AsyncGenerator<Uint8Array> {
        let cut: Promise<void> | undefined;
        for await (const chunk of stream) {
          cut ??= attic.cutLink();
          await cut;
          yield chunk;
        }
      }
      return { stream: cutAfterFirstChunk(), done };
    },
  }));
  await expect(backup(cutting, STACK, { signal })).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
  expect([(await deps.archives!.store.list()).map(({ id }) => id), await isRunning()]).toEqual([[archive], false]);
  await reconnect();
  await unquiesceStack(ctx, STACK, { signal });
  expect(await isRunning()).toBe(true);
});

it("has left the controller's data of the same names alone", () => {
  expect(decoys.map((path) => [readdirSync(path), readFileSync(join(path, 'decoy'), 'utf8')])).toEqual(
    decoys.map(() => [['decoy'], 'controller']),
  );
  expect(docker('volume', 'ls', '-q', '--filter', `name=${PROJECT}`)).toBe(`${PROJECT}_data`);
});
