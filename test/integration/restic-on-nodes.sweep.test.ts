// Backs up a volume of a real host behind sshd with restic, and kills that backup midway. The full sweep also cuts the
// connection, drills the archive, and moves the stack to a host that cannot run restic.
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { openApiClient } from '../../src/adapters/docker/api/client.ts';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { HelperImage } from '../../src/adapters/docker/helper/helper-image.ts';
import { run } from '../../src/adapters/process/run.ts';
import { ODD_TREE } from '../adapters/payload/odd-tree.ts';
import { buildTar } from '../adapters/payload/tar-builder.ts';
import type { Host, NodeSettings } from '../hosts/host.ts';
import { type HostSet, startHosts } from '../hosts/host-set.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { PROTECTED } from '../protect.ts';
import { bySuite } from '../sweep.ts';

const NAME = 'wlt-restic-nodes';
const STACK = `${NAME}@attic`;
const IMAGE = 'windlass-test/busybox:1';
const MIB = 1024 * 1024;
const TAR = "tar --format=posix --numeric-owner --xattrs --xattrs-include='*' --acls";
const KILL_HOOK = resolve(import.meta.dirname, '../hosts/kill-at-first-pack.ts');

let set: HostSet<'attic' | 'cellar'>;
let attic: Host;
let fleet: RemoteFleet;

async function windlass(...args: string[]): Promise<string> {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, out + err).toBe(0);
  return out + err;
}

/** Runs a script in the folder that the service has mounted. */
async function inData(host: Host, script: string): Promise<string> {
  const path = await host.docker('inspect', '--format', '{{(index .Mounts 0).Source}}', `${NAME}-app-1`);
  return await host.exec('sh', '-ec', `cd ${path}; ${script}`);
}

const digestData = (host: Host): Promise<string> =>
  inData(host, `${TAR} --sort=name --pax-option=exthdr.name=%f,delete=atime,delete=ctime -c . | sha256sum`);

const inRepository = (path: string): string => join(fleet.state, 'archives/restic-nodes/attic', path);

/** Returns the size of each pack in attic's repository. */
function listPacks(): number[] {
  const folder = inRepository('data');
  const entries = existsSync(folder) ? readdirSync(folder, { recursive: true, withFileTypes: true }) : [];
  return entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => statSync(join(parentPath, name)).size);
}
const measurePacks = (): number => listPacks().reduce((sum, size) => sum + size, 0);
const listHelpers = (host: Host): Promise<string> =>
  host.docker('ps', '--all', '--quiet', '--filter', 'label=dev.windlass.helper=payload');

/** Starts a new fleet with an empty store, whose stack on attic has `dataMib` files of random data. */
async function deploy(dataMib: number, otherNodes: Readonly<Record<string, NodeSettings>> = {}): Promise<void> {
  fleet = new RemoteFleet({ attic: attic.getSettings('ssh'), ...otherNodes }, { settings: PROTECTED });
  fleet.push({
    [`${NAME}/compose.yaml`]: `services:
  app: { image: "${IMAGE}", command: sleep 1d, network_mode: none, stop_grace_period: 0s, volumes: ["data:/data"] }
volumes: { data: {} }
`,
    [`${NAME}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nnode: attic\n',
  });
  await windlass('apply', '--yes');
  await inData(attic, `head -c ${dataMib}M /dev/urandom | split -b 1M`);
}

beforeAll(async () => {
  set = await startHosts(bySuite({ ci: ['attic'], release: ['attic', 'cellar'] }), { images: [IMAGE] });
  ({ attic } = set.hosts);
});

afterAll(() => set?.stop());

describe('a backup that is killed midway', () => {
  // A pack has about 16 MiB, so the first one cannot hold all of the data.
  const DATA_MIB = 24;
  const DIGEST_FILES = 'find . -type f | sort | xargs sha256sum';

  const listArchives = async (): Promise<{ id: string }[]> =>
    JSON.parse((await fleet.runInProcess('backups', 'list', '-o', 'json')).out);
  const readServiceStatus = (): Promise<string> =>
    attic.docker('inspect', '--format', '{{.State.Status}}', `${NAME}-app-1`);

  beforeAll(() => deploy(DATA_MIB));

  afterAll(() => fleet?.dispose());

  it('leaves no archive, and the next backup completes its data', async () => {
    await fleet.runUntilKilled(KILL_HOOK, 'backup', STACK);
    expect(measurePacks()).toBeGreaterThan(0);
    expect(measurePacks()).toBeLessThan(DATA_MIB * MIB);
    expect(readdirSync(inRepository('locks'))).not.toEqual([]);
    expect(await readServiceStatus()).toBe('running');
    expect(await listArchives()).toEqual([]);

    // restic reads this file first. The next archive must have its new content, whatever the killed backup has stored.
    await inData(attic, 'head -c 1M /dev/urandom > xaa');
    const expected = await inData(attic, DIGEST_FILES);
    await windlass('backup', STACK);
    expect(measurePacks(), 'the stored pack is not sent again').toBeLessThan((DATA_MIB + 2) * MIB);
    expect(readdirSync(inRepository('locks'))).toEqual([]);
    expect(await readServiceStatus()).toBe('running');
    await fleet.waitFor(
      () => attic.docker('ps', '--all', '--format', '{{.Names}}'),
      (names) => names === `${NAME}-app-1`,
    );

    const archives = await listArchives();
    expect(archives).toHaveLength(1);
    const folder = join(dirname(fleet.state), 'extracted');
    await windlass('backups', 'extract', archives[0]!.id, 'data', '--to', folder);
    const extracted = execFileSync('sh', ['-ec', DIGEST_FILES], { cwd: join(folder, 'data'), encoding: 'utf8' });
    expect(extracted).toBe(expected);

    // The searches for known servers and host names need no helper container of their own.
    const since = new Date().toISOString();
    await windlass('backup', STACK);
    const period = ['--since', since, '--until', new Date().toISOString()];
    const started = await attic.docker('events', ...period, '--filter', 'event=start', '--format', '{{.Actor.ID}}');
    expect(started).not.toBe('');
    expect(started.split('\n').length).toBeLessThanOrEqual(2);
  });
});

describe('a stack with odd files', { tags: 'release-only' }, () => {
  const DATA_MIB = 100;
  let cellar: Host;

  beforeAll(async () => {
    // The image for files has GNU programs but no restic, like the image of a node with another CPU.
    const client = openApiClient(resolveEngineHost(process.env), {
      deadlineMs: 60_000,
      maxBytes: MIB,
      maxSockets: 1,
    });
    const helperImage = await new HelperImage({ client, run, node: 'local', configured: null }).ensure();
    client.close();
    ({ cellar } = set.hosts);
    // The engine still has the stack of the killed backup, which belongs to another fleet.
    await attic.replaceEngine();
    for (const host of [attic, cellar]) await host.loadImages(helperImage);
    await deploy(DATA_MIB, { cellar: Object.assign({ helperImage }, cellar.getSettings('tls')) });
    const tree = Buffer.from(buildTar(ODD_TREE)).toString('base64');
    await inData(attic, `echo ${tree} | base64 -d | ${TAR} -xp`);
  });

  afterAll(() => fleet?.dispose());

  it('keeps the progress of a first backup whose connection is cut', async () => {
    const interrupted = fleet.windlass('backup', STACK);
    await expect.poll(() => listPacks().length, { interval: 20, timeout: 240_000 }).toBeGreaterThan(0);
    await attic.cutLink();
    expect((await interrupted).code).not.toBe(0);
    await attic.restoreLink();
    await windlass('backup', STACK);
    expect(measurePacks()).toBeGreaterThan(DATA_MIB * MIB);
    expect(measurePacks()).toBeLessThan((DATA_MIB + 5) * MIB);
    await expect.poll(() => listHelpers(attic), { timeout: 60_000 }).toBe('');
  });

  it('sends only the changes, and drills the result on the node', async () => {
    const before = measurePacks();
    await inData(attic, 'head -c 1M /dev/urandom > xaa');
    await windlass('backup', STACK);
    expect(measurePacks() - before).toBeGreaterThan(MIB);
    expect(measurePacks() - before).toBeLessThan(1.2 * MIB);
    await windlass('backups', 'drill', STACK);
    expect(await listHelpers(attic)).toBe('');
  });

  it('moves the stack to a node without restic, where backups go on as tars', async () => {
    await inData(attic, 'rm x[b-z]?');
    const expected = await digestData(attic);
    await fleet.initTrust();
    // The controller ignores a request from before the first commit that it has accepted.
    fleet.startController();
    await fleet.waitForReady(fleet.push(), STACK);
    await fleet.submitRequest('relocate', 'move', STACK, '--node', 'cellar');
    await fleet.waitFor(() => /request relocate (succeeded|failed|indeterminate|refused)/.test(fleet.log), Boolean);
    expect(fleet.log).toContain('request relocate succeeded');
    await fleet.stopController();
    expect(await digestData(cellar)).toBe(expected);
    expect(await attic.docker('volume', 'ls', '--quiet')).not.toContain('windlass-restore-');
    expect(await windlass('backup', `${NAME}@cellar`)).toContain('restic cannot walk');
  });
});
