// Backs up a volume of a real host behind sshd with restic, drills it, and moves it to a host that cannot run restic.
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { openApiClient } from '../../src/adapters/docker/api/client.ts';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { HelperImage } from '../../src/adapters/docker/helper/helper-image.ts';
import { run } from '../../src/adapters/process/run.ts';
import { ODD_TREE } from '../adapters/payload/odd-tree.ts';
import { buildTar } from '../adapters/payload/tar-builder.ts';
import type { Host } from '../hosts/host.ts';
import { type HostSet, startHosts } from '../hosts/host-set.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';

const NAME = 'wlt-restic-nodes';
const STACK = `${NAME}@attic`;
const IMAGE = 'windlass-test/busybox:1';
const MIB = 1024 * 1024;
const DATA_MIB = 100;
const TAR = "tar --format=posix --numeric-owner --xattrs --xattrs-include='*' --acls";
const TIMEOUT = { timeout: 480_000 };

let set: HostSet<'attic' | 'cellar'>;
let attic: Host;
let cellar: Host;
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

/** Returns the size of each pack in attic's repository. */
function listPacks(): number[] {
  const folder = join(fleet.state, 'archives/restic-nodes/attic/data');
  const entries = existsSync(folder) ? readdirSync(folder, { recursive: true, withFileTypes: true }) : [];
  return entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => statSync(join(parentPath, name)).size);
}
const measurePacks = (): number => listPacks().reduce((sum, size) => sum + size, 0);
const listHelpers = (host: Host): Promise<string> =>
  host.docker('ps', '--all', '--quiet', '--filter', 'label=dev.windlass.helper=payload');

beforeAll(async () => {
  // The image for files has GNU programs but no restic, like the image of a node with another CPU.
  const client = openApiClient(resolveEngineHost(process.env), { deadlineMs: 60_000, maxBytes: MIB, maxSockets: 1 });
  const helperImage = await new HelperImage({ client, run, node: 'local', configured: null }).ensure();
  client.close();
  set = await startHosts(['attic', 'cellar'], { images: [IMAGE, helperImage] });
  ({ attic, cellar } = set.hosts);
  fleet = new RemoteFleet({
    attic: attic.getSettings('ssh'),
    cellar: Object.assign({ helperImage }, cellar.getSettings('tls')),
  });
  fleet.push({
    [`${NAME}/compose.yaml`]: `services:
  app: { image: "${IMAGE}", command: sleep 1d, network_mode: none, stop_grace_period: 0s, volumes: ["data:/data"] }
volumes: { data: {} }
`,
    [`${NAME}/stack.yaml`]:
      'apiVersion: windlass/v1\nkind: Stack\nnode: attic\nbackup: { restic: ["**"], quiesce: auto }\n',
  });
  await windlass('apply', '--yes');
  const tree = Buffer.from(buildTar(ODD_TREE)).toString('base64');
  await inData(attic, `head -c ${DATA_MIB}M /dev/urandom | split -b 1M; echo ${tree} | base64 -d | ${TAR} -xp`);
}, TIMEOUT.timeout);

afterAll(async () => {
  await fleet?.dispose();
  await set?.stop();
});

it('keeps the progress of a first backup whose connection is cut', TIMEOUT, async () => {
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

it('sends only the changes, and drills the result on the node', TIMEOUT, async () => {
  const before = measurePacks();
  await inData(attic, 'head -c 1M /dev/urandom > xaa');
  await windlass('backup', STACK);
  expect(measurePacks() - before).toBeGreaterThan(MIB);
  expect(measurePacks() - before).toBeLessThan(1.2 * MIB);
  await windlass('backups', 'drill', STACK);
  expect(await listHelpers(attic)).toBe('');
});

it('moves the stack to a node without restic, where backups go on as tars', TIMEOUT, async () => {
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
