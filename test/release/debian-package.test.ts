// Builds a release, and takes its package through its life on Debian 12. The tests on that host build on each other.
import { execFileSync, spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { cpSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { readVersion } from '../../src/bootstrap/package-files.ts';
import { type SystemdHost, startSystemdHost } from '../hosts/systemd/systemd-host.ts';
import { buildBaseImage } from '../integration/base-image.ts';
import { findServerProgram, type RunningServer, startRegistry } from '../servers.ts';
import { PACKAGED_COMPOSE } from '../versions/compose.ts';
import { type BuiltRelease, buildRelease } from './built-release.ts';

const VERSION = readVersion();
const ARCHITECTURE = process.arch === 'x64' ? 'amd64' : process.arch;
const PACKAGE = `windlass_${VERSION}_${ARCHITECTURE}.deb`;
const IMAGE_FILE = `windlass-image_${VERSION}_${ARCHITECTURE}.tar.gz`;
const BASE_IMAGE = `wlt-release-${process.pid}:base`;
const PACKAGED_NODE = '/usr/lib/windlass/runtime/node';
const IN_FLEET = { cwd: '/srv/fleet' };
const PATIENTLY = { timeout: 180_000, interval: 1_000 };

const NOTES = `services:
  web:
    image: windlass-test/busybox:1
    command: httpd -f -h /data
    init: true
    ports: ["127.0.0.1:8081:80"]
    volumes: ["data:/data"]
volumes: { data: {} }
`;

const scratch = mkdtempSync(join(tmpdir(), 'wlt-release-base-'));
let registry: RunningServer;
let release: BuiltRelease;
let pushed: string;

const docker = (...args: string[]): string => execFileSync('docker', args, { encoding: 'utf8' }).trim();

beforeAll(async () => {
  registry = await startRegistry(findServerProgram('docker-registry').path, []);
  pushed = `127.0.0.1:${registry.port}/windlass:${VERSION}`;
  buildBaseImage(BASE_IMAGE, scratch);
  release = await buildRelease(['--push', pushed], { BASE_IMAGE, DOCKER_CLI_IMAGE: BASE_IMAGE });
}, 1_800_000);

afterAll(async () => {
  spawnSync('docker', ['image', 'rm', pushed, `windlass:${VERSION}`, BASE_IMAGE]);
  await registry?.stop();
  release?.remove();
  rmSync(scratch, { recursive: true, force: true });
});

it('has a checksum for each of its files', () => {
  const options = { cwd: release.folder, encoding: 'utf8', env: { ...process.env, LC_ALL: 'C' } } as const;
  const lines = execFileSync('sha256sum', ['--check', 'SHA256SUMS'], options).trim().split('\n');
  expect(lines).toEqual([`windlass-${VERSION}.tgz: OK`, `${PACKAGE}: OK`, `${IMAGE_FILE}: OK`]);
});

it('has a package that apt prefers to an earlier build of the same version', () => {
  const field = execFileSync('dpkg-deb', ['--field', join(release.folder, PACKAGE), 'Version'], { encoding: 'utf8' });
  expect(field.trim()).toMatch(/-\d{14}$/);
});

it('has an image that runs from the registry and from its file', () => {
  docker('image', 'rm', pushed, `windlass:${VERSION}`);
  docker('pull', '--quiet', pushed);
  docker('load', '--input', join(release.folder, IMAGE_FILE));
  for (const image of [pushed, `windlass:${VERSION}`])
    expect(docker('run', '--rm', '--pull=never', '--network=none', image, 'catalog', 'list')).toContain('postgres');
});

// Docker may reuse a layer that has the same content, and the files then have the date of that layer's build.
it("dates the image's files by a build, so that Docker takes no outdated one", () => {
  const program = 'dist/bundle/main.mjs';
  execFileSync('tar', ['-xf', join(release.folder, `windlass-${VERSION}.tgz`), '-C', scratch, `package/${program}`]);
  const packed = join(scratch, 'package', program);
  const inImage = (command: string, ...args: string[]) =>
    docker('run', '--rm', '--pull=never', `--entrypoint=${command}`, pushed, ...args, `/opt/windlass/${program}`);
  expect(Number(inImage('stat', '-c', '%Y')) * 1_000).toBeGreaterThan(statSync(packed).mtimeMs);
  expect(inImage('sha256sum').split(' ')[0]).toBe(hash('sha256', readFileSync(packed)));
});

describe('on Debian 12', { timeout: 900_000 }, () => {
  let host: SystemdHost;

  const install = () => host.run(`apt-get install --yes --reinstall /srv/${PACKAGE} 2>&1`);
  const readNote = () => host.run('curl -fsS 127.0.0.1:8081/note');
  const writeNote = (text: string) => host.run(`docker exec notes-web-1 sh -c 'echo ${text} >/data/note'`);
  const inspectContainer = () => host.run('docker inspect --format "{{.Id}} {{.State.StartedAt}}" notes-web-1');
  const showService = (property: string) => host.run(`systemctl show --value --property ${property} windlass`);

  /** Waits until the controller is ready, and returns the path of its Node.js. */
  async function findControllerRuntime(): Promise<string> {
    await expect.poll(() => host.run('curl -fsS 127.0.0.1:8470/readyz'), PATIENTLY).toBeTruthy();
    return await host.run(`readlink /proc/${await showService('MainPID')}/exe`);
  }

  beforeAll(async () => {
    const gitConfig = '[user]\nname = Anna\nemail = anna@example.org\n[init]\ndefaultBranch = main\n';
    host = await startSystemdHost({ suite: 'bookworm', hasWindlass: false, files: { '/etc/gitconfig': gitConfig } });
    // Debian 12 has only Compose 1, so its users take the plugin from Docker. Its old engine gets Compose 2.
    const plugin = host.locate('/usr/libexec/docker/cli-plugins/docker-compose');
    cpSync(PACKAGED_COMPOSE, plugin, { dereference: true });
    cpSync(join(release.folder, PACKAGE), host.locate(`/srv/${PACKAGE}`));
    await host.loadImages(['windlass-test/busybox:1']);
    await host.run(
      'ssh-keygen -q -N "" -f approver; git init -q --bare /srv/fleet.git; git clone -q /srv/fleet{.git,}',
    );
    host.writeFile('/srv/fleet/notes/compose.yaml', NOTES);
    await host.run('git add .; git commit -qm "Add the notes"; git push -q', IN_FLEET);
  }, 1_800_000);

  afterAll(() => host?.remove());

  it('installs its command, licences and completions, and no other program', async () => {
    await install();
    expect(await host.run('runuser -u nobody -- windlass catalog list', { cwd: '/' })).toContain('postgres');
    expect((await host.attempt('command -v node nodejs restic')).stdout).toBe('');
    expect(await host.run('cat /usr/lib/windlass/licences/node')).toContain('Node.js contributors');
    expect(await host.run('cat /usr/lib/windlass/licences/restic')).toContain('Redistribution and use');
    const complete = `. /usr/share/bash-completion/completions/windlass
      COMP_WORDS=(windlass prot) COMP_CWORD=1; _windlass; echo $COMPREPLY`;
    expect(await host.run(complete)).toBe('protect');
  });

  it("stays installed when Debian's Docker is removed", async () => {
    const removals = await host.run('apt-get --simulate remove docker.io');
    expect(removals).toContain('Remv docker.io');
    expect(removals).not.toContain('Remv windlass');
  });

  it('deploys, backs up with restic and restores', async () => {
    await host.run('windlass setup --yes --kit none --approver anna=/root/approver.pub', IN_FLEET);
    await writeNote('milk');
    await host.run('windlass protect --yes; git add .; git commit -qm Protect; windlass setup --yes', IN_FLEET);
    expect(await findControllerRuntime()).toBe(PACKAGED_NODE);
    const [restoreByHand] = /\S*restic -r .*FOLDER/.exec(await host.run('windlass backups show notes'))!;
    expect(await host.run(`${restoreByHand} >&2; cat FOLDER/note`)).toBe('milk');

    await writeNote('spoilt');
    await host.run('git config gpg.format ssh; git config user.signingkey /root/approver', IN_FLEET);
    await host.run('windlass request restore notes --archive latest --then follow-git --wait --yes', IN_FLEET);
    expect(await readNote()).toBe('milk');
  });

  // dpkg runs the same scripts for a reinstall as for a newer version.
  it('restarts the controller in an upgrade, and no container', async () => {
    const container = await inspectContainer();
    const invocation = await showService('InvocationID');
    expect(await install()).not.toContain('journalctl');
    expect(await findControllerRuntime()).toBe(PACKAGED_NODE);
    expect(await showService('InvocationID')).not.toBe(invocation);
    await host.run('windlass plan');
    expect(await inspectContainer()).toBe(container);
  });

  it('warns if the new controller refuses the settings', async () => {
    await host.run('cp /etc/windlass/windlass.yaml /srv; echo "unknownKey: 1" >>/etc/windlass/windlass.yaml');
    const output = await install();
    await host.run('cp /srv/windlass.yaml /etc/windlass');
    await findControllerRuntime();
    expect(output).toContain('journalctl --unit windlass');
  });

  it('does not start a stopped controller in an upgrade', async () => {
    await host.run('systemctl stop windlass');
    await install();
    expect(await showService('ActiveState')).toBe('inactive');
  });

  it('leaves the settings, the state, the archives and the stack when it is purged', async () => {
    // The npm installation of the next test has the same files.
    await host.run('mkdir /usr/local/lib/node_modules; cp -a /usr/lib/windlass /usr/local/lib/node_modules');
    const hashFiles = () => host.run('find /etc/windlass /var/lib/windlass -type f -exec sha256sum {} + | sort');
    const [files, container] = [await hashFiles(), await inspectContainer()];
    await host.run('apt-get purge --yes windlass; test ! -e /usr/lib/windlass');
    expect(await hashFiles()).toBe(files);
    expect(await inspectContainer()).toBe(container);
    expect(await showService('UnitFileState')).toBe('disabled');
  });

  it('takes over the service of an npm installation with one command', async () => {
    await host.run(`cd /usr/local/lib/node_modules/windlass
      mv runtime/node bin/restic /usr/local/bin
      ln -s $PWD/dist/main.js /usr/local/bin/windlass; ln -s /usr/local/bin/windlass /usr/bin`);
    await host.run('windlass setup --yes', IN_FLEET);
    expect(await findControllerRuntime()).toBe('/usr/local/bin/node');
    const container = await inspectContainer();

    expect(await install()).toContain('sudo /usr/bin/windlass setup');
    await host.run('/usr/bin/windlass setup --yes');
    expect(await findControllerRuntime()).toBe(PACKAGED_NODE);
    await host.run('/usr/bin/windlass reconcile notes');
    expect(await inspectContainer()).toBe(container);
    // This comes last, because a backup may stop the container.
    await host.run('rm -r /usr/local/bin/{node,restic,windlass} /usr/local/lib/node_modules; windlass backup notes');
  });

  it('stops a running controller when it is removed, and tells how to keep Docker', async () => {
    await host.run('apt-mark auto docker.io');
    expect(await host.run('apt-get remove --yes windlass 2>&1')).toContain('sudo apt install docker.io');
    expect(await showService('ActiveState')).toBe('inactive');
    expect(await readNote()).toBe('milk');
  });
});
