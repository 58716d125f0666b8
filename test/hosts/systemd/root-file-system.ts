// Builds the root file system of a systemd host from a suite of Debian, once, in a cache folder.
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { findDebianArchive, KEYRING } from '../../versions/apt-suite.ts';

const CACHE = '/var/cache/windlass/servers';
const PACKAGES = {
  sid: [
    'systemd systemd-sysv dbus dbus-user-session libpam-systemd mount passwd adduser sudo iproute2 procps curl',
    'docker.io docker-cli docker-compose docker-buildx nftables catatonit',
    'rootlesskit slirp4netns uidmap',
    'git openssh-client openssh-server libatomic1',
  ],
  bookworm: [
    'systemd systemd-sysv dbus mount passwd iproute2 curl ca-certificates',
    'docker.io git openssh-client libatomic1',
  ],
};

export type Suite = keyof typeof PACKAGES;

/** It runs under a lock, and in a mount namespace, so that an interrupted build leaves no mount behind. */
const BUILD = `
root=$1; shift
[ -d "$root" ] && exit
rm -rf --one-file-system "$root.partial"
mmdebstrap "$@" && mv "$root.partial" "$root"`;

/** The first call takes a few minutes. */
export function findRootFileSystem(suite: Suite, included: readonly string[] = PACKAGES[suite]): string {
  const packages = included.flatMap((line) => line.split(' ')).join();
  const root = join(CACHE, `systemd-${createHash('sha256').update(packages).digest('hex').slice(0, 8)}`);
  if (existsSync(root)) return root;
  mkdirSync(CACHE, { recursive: true });
  const options = { stdio: 'pipe', maxBuffer: 64 * 1024 * 1024, timeout: 1_200_000 } as const;
  if (spawnSync('mmdebstrap', ['--version']).error)
    execFileSync('apt-get', ['-qq', 'install', '-y', '--no-install-recommends', 'mmdebstrap'], options);
  const args = [
    '--mode=root',
    '--variant=apt',
    '--aptopt=Acquire::Check-Valid-Until "false"',
    '--dpkgopt=force-unsafe-io',
    ...['man', 'locale', 'doc'].map((folder) => `--dpkgopt=path-exclude=/usr/share/${folder}/*`),
    '--dpkgopt=path-include=/usr/share/man/man[1-9]',
    `--include=${packages}`,
    suite,
    `${root}.partial`,
    `deb [signed-by=${KEYRING}] ${findDebianArchive()} ${suite} main`,
  ];
  execFileSync('flock', [`${root}.lock`, 'unshare', '--mount', 'sh', '-c', BUILD, 'sh', root, ...args], options);
  return root;
}
