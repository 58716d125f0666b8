// Starts and removes sets of test hosts, for test/integration, the benchmarks and scripts/hosts.ts. Needs root.
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, globSync, mkdtempSync, readFileSync, rmdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { getImageArchive, Host, killHostProcesses, saveImages } from './host.ts';
import { writeHostConfig } from './host-config.ts';
import { type Link, Network } from './network.ts';
import { readPidFile, SEARCH_PATH, writePidFile } from './processes.ts';

const PARENT = '/var/tmp';
const PREFIX = 'wlt-hosts-';
export const MAX_HOSTS = 16;
const DEFAULT_IMAGES = ['windlass-test/busybox:1', 'windlass-test/web:1', 'windlass-test/web:2'];
const PACKAGES = { 'ssh-keygen': 'openssh-client', openssl: 'openssl', ip: 'iproute2', iptables: 'iptables' };

export interface HostSet<Name extends string = string> {
  readonly folder: string;
  readonly hosts: Readonly<Record<Name, Host>>;
  stop(): Promise<void>;
}

export interface HostSetOptions {
  /** The images to copy from the machine's engine. The default is busybox:1, web:1 and web:2 of the test images. */
  readonly images?: readonly string[];
  /** Keeps the hosts running after this process exits. */
  readonly detached?: boolean;
}

interface StoredSet {
  readonly detached: boolean;
  readonly links: Readonly<Record<string, Link>>;
}

export async function startHosts<const Name extends string>(
  names: readonly Name[],
  { images = DEFAULT_IMAGES, detached = false }: HostSetOptions = {},
): Promise<HostSet<Name>> {
  if (process.getuid?.() !== 0) throw new Error('only root can start test hosts');
  installMissingPackages();
  await removeAbandonedHosts();
  const folder = mkdtempSync(join(PARENT, PREFIX));
  writePidFile(join(folder, 'owner.pid'), process.pid);
  try {
    const links = await new Network(folder).start(names.length, detached);
    const stored: StoredSet = { detached, links: Object.fromEntries(names.map((name, at) => [name, links[at]!])) };
    writeFileSync(join(folder, 'hosts.json'), JSON.stringify(stored));
    if (images.length > 0) await saveImages(getImageArchive(folder), images);
    const set = openHosts(folder);
    // Every boot must have ended before a failure removes the folder.
    const boots = await Promise.allSettled(
      Object.values(set.hosts).map(async (host) => {
        await writeHostConfig(join(folder, host.name), host.link, `/${basename(folder)}/${host.name}`);
        await host.replaceEngine();
      }),
    );
    for (const boot of boots) if (boot.status === 'rejected') throw boot.reason;
    if (detached) writePidFile(join(folder, 'owner.pid'), readPidFile(join(folder, 'relay.pid')) ?? process.pid);
    return set;
  } catch (error) {
    await stopHosts(folder);
    throw error;
  }
}

/** Opens a set that may have been started by another process. */
export function openHosts(folder: string): HostSet {
  const { detached, links }: StoredSet = JSON.parse(readFileSync(join(checkFolder(folder), 'hosts.json'), 'utf8'));
  const hosts = Object.entries(links).map(([name, link]) => [name, new Host(resolve(folder), name, link, detached)]);
  return { folder, hosts: Object.fromEntries(hosts), stop: () => stopHosts(folder) };
}

/** Kills the hosts and deletes their disks. Their namespaces, mounts and interfaces end with their processes. */
export async function stopHosts(folder: string): Promise<void> {
  checkFolder(folder);
  await Promise.all(globSync(join(folder, '*/host.pid')).map((pidFile) => killHostProcesses(dirname(pidFile))));
  await new Network(folder).stop();
  removeCgroups(basename(folder));
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
}

/** Removes the sets whose owning process has ended. */
export async function removeAbandonedHosts(): Promise<void> {
  for (const pidFile of globSync(join(PARENT, `${PREFIX}*/owner.pid`)))
    if (readPidFile(pidFile) === null && existsSync(pidFile)) await stopHosts(dirname(pidFile));
}

function checkFolder(folder: string): string {
  if (dirname(resolve(folder)) !== PARENT || !basename(folder).startsWith(PREFIX))
    throw new Error(`${folder} is not the folder of a set of test hosts`);
  return folder;
}

function installMissingPackages(): void {
  const env = { ...process.env, PATH: SEARCH_PATH, DEBIAN_FRONTEND: 'noninteractive' };
  const isMissing = (program: string): boolean => spawnSync('which', [program], { env }).status !== 0;
  if (isMissing('dockerd')) throw new Error('test hosts need dockerd on this machine; run scripts/engine');
  const packages = Object.entries(PACKAGES).flatMap(([program, name]) => (isMissing(program) ? [name] : []));
  if (packages.length === 0) return;
  execFileSync('apt-get', ['-qq', 'update'], { env });
  execFileSync('apt-get', ['-qq', '-o', 'DPkg::Lock::Timeout=120', 'install', '--no-install-recommends', ...packages], {
    env,
  });
}

function removeCgroups(name: string): void {
  const groups = globSync(`/sys/fs/cgroup/{,*/}${name}/**/`).sort((left, right) => right.length - left.length);
  for (const path of groups)
    try {
      rmdirSync(path);
    } catch {
      // Several controllers share one hierarchy, so a group may be listed twice.
    }
}
