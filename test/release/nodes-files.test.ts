// Files on a real host with its own file system: drift, the helper image, adoption and mounts that cannot be delivered.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { openNodeFiles } from '../../src/bootstrap/node-files.ts';
import type { DependencyOptions } from '../../src/bootstrap/options.ts';
import type { Host } from '../hosts/host.ts';
import { type HostSet, startHosts } from '../hosts/host-set.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';

const IMAGE = 'windlass-test/busybox:1';
const onController = mkdtempSync(join(tmpdir(), 'wlt-node-files-'));

let set: HostSet<'attic'>;
let attic: Host;
let fleet: RemoteFleet;

function pushStack(name: string, volumes: readonly string[], files: Record<string, string> = {}): void {
  const app = {
    image: IMAGE,
    command: ['sleep', '1d'],
    network_mode: 'none',
    stop_grace_period: '0s',
    user: '1234',
    volumes,
  };
  const all = {
    ...files,
    'compose.yaml': JSON.stringify({ services: { app } }),
    'stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nnode: attic\nadopt: true\n',
  };
  fleet.push(Object.fromEntries(Object.entries(all).map(([path, text]) => [`${name}/${path}`, text])));
}

async function apply(name: string, ...flags: string[]): Promise<string> {
  const { code, out, err } = await fleet.windlass('apply', name, '--yes', ...flags);
  return code === 0 ? 'applied' : out + err;
}

beforeAll(async () => {
  set = await startHosts(['attic'], { images: [IMAGE] });
  attic = set.hosts.attic;
  fleet = new RemoteFleet({ attic: attic.getSettings('ssh') });
});

afterAll(async () => {
  await fleet?.dispose();
  await set?.stop();
  rmSync(onController, { recursive: true });
});

it('repairs a file that was edited on the node, also after the helper image was pruned', async () => {
  const name = 'wlt-nf-drift';
  pushStack(name, ['./conf:/conf:ro', './data:/data'], { conf: 'from git' });
  expect(await apply(name)).toBe('applied');
  await attic.docker('exec', `${name}-app-1`, 'touch', '/data/db');
  const folder = `${fleet.state}/stacks/${name}@attic/tree/${name}`;
  await attic.exec('truncate', '-s', '4', `${folder}/conf`);
  await attic.docker('image', 'prune', '--all', '--force');
  expect(await apply(name)).toBe('applied');
  expect(await attic.docker('exec', `${name}-app-1`, 'cat', '/conf', '/data/db')).toBe('from git');
  await expect
    .poll(() => attic.docker('ps', '-aq', '--filter', 'label=dev.windlass.helper'), { timeout: 30_000 })
    .toBe('');
});

it('does not adopt a project without the data in its old checkout on the node', async () => {
  const name = 'wlt-nf-adopt';
  const labels = {
    project: name,
    service: 'app',
    oneoff: 'False',
    'container-number': '1',
    'config-hash': 'old',
    'project.working_dir': `/srv/${name}`,
  };
  const flags = Object.entries(labels).map(([key, value]) => `--label=com.docker.compose.${key}=${value}`);
  await attic.docker(
    'run',
    '-d',
    `--name=${name}-app-1`,
    '--network=none',
    '--stop-timeout=0',
    ...flags,
    '-v',
    `/srv/${name}/data:/data`,
    IMAGE,
    'sleep',
    '1d',
  );
  await attic.docker('exec', `${name}-app-1`, 'touch', '/data/db');
  pushStack(name, ['./data:/data']);
  expect(await apply(name)).toContain('DATA_NOT_ADOPTED');
});

it.each([
  ['an absolute path', 'wlt-nf-absolute', `${onController}/wlt-nf-absolute/data`, []],
  ['the overlay', 'wlt-nf-overlay', './data', ['--overlay', onController]],
])('refuses to mount data from %s of the controller', async (_title, name, source, flags) => {
  mkdirSync(join(onController, name, 'data'), { recursive: true });
  writeFileSync(join(onController, name, 'data/db'), 'rows');
  pushStack(name, [`${source}:/data`]);
  expect(await apply(name, ...flags)).toContain('MOUNT_NOT_ON_NODE');
  expect(await attic.docker('ps', '-aq', '--filter', `name=${name}`)).toBe('');
});

it.each([IMAGE, 'wlt-nf-absent:1'])('names the setting when the helper image %s is unusable', async (helperImage) => {
  const options = { engines: { attic: { helperImage } } } as unknown as DependencyOptions;
  const node = openNodeFiles('attic', { url: attic.directAddress, certificates: null }, options, {
    state: onController,
    overlay: null,
  });
  try {
    expect(await node.ports.sharesFileSystem()).toBe(false);
    await expect(node.ports.files.exists('/etc')).rejects.toMatchObject({
      code: 'HELPER_IMAGE_UNAVAILABLE',
      data: { setting: 'nodes.attic.helperImage' },
    });
  } finally {
    await node.close();
  }
});
