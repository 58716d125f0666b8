// Boots a Docker engine in a QEMU guest with Debian's kernel, which has the IPVS that virtual IPs and the ingress mesh
// need. The guest reaches nothing outside, and is reached only through forwarded ports on loopback.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { until } from '../e2e/fleet.ts';
import { prepareAptSuite } from '../versions/apt-suite.ts';
import { readIfExists } from './processes.ts';

const QEMU = 'qemu-system-x86_64';
const ENGINE_PORT = 2375;
const IMAGES = ['windlass-test/web:1', 'windlass-test/web:2', 'windlass-test/busybox:1'];
/** The engine's programs on this machine, by their names in the guest. */
const PROGRAMS: Readonly<Record<string, string>> = {
  ...Object.fromEntries(
    ['dockerd', 'containerd', 'containerd-shim-runc-v2', 'runc', 'docker-proxy', 'docker-init'].map((name) => [
      name,
      name,
    ]),
  ),
  iptables: 'xtables-nft-multi',
  modprobe: 'kmod',
  depmod: 'kmod',
};

/** The kernel passes the arguments that it does not know, here `name` and `address`, as variables. */
const INIT = `#!/bin/sh
export PATH=/usr/local/bin:/bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs dev /dev
mkdir -p /dev/pts /dev/shm
mount -t devpts devpts /dev/pts
mount -t tmpfs tmpfs /run
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount --make-rshared /
echo /usr/local/bin/modprobe >/proc/sys/kernel/modprobe
/usr/local/bin/modprobe -a virtio_pci virtio_net overlay br_netfilter vxlan ip_vs ip_vs_rr xt_ipvs
hostname "$name"
ip link set lo up
ip addr add 10.0.2.15/24 dev eth0
ip link set eth0 up
ip route add default via 10.0.2.2
[ -z "$address" ] || { ip addr add "$address/24" dev eth1; ip link set eth1 up; }
# On a busy machine, containerd can take longer to start than dockerd waits for it.
while :; do dockerd -H unix:///run/docker.sock -H tcp://10.0.2.15:${ENGINE_PORT} --tls=false --log-level warn; sleep 1; done
`;

export interface GuestOptions {
  readonly name: string;
  /** The guest's ports that get a port on loopback. */
  readonly ports: readonly number[];
  /** Joins two guests by a second network card. `socket` is QEMU's `listen=` or `connect=` option, on loopback. */
  readonly link?: { readonly address: string; readonly socket: string };
}

export interface Guest extends AsyncDisposable {
  /** The engine's address, for `nodes` in windlass.yaml. */
  readonly host: string;
  docker(...args: readonly string[]): Promise<string>;
  /** Returns the page that a published port serves, or null. QEMU accepts a connection even if the guest does not. */
  readPage(port: number): Promise<string | null>;
}

const run = async (program: string, args: readonly string[], cwd = '/'): Promise<string> =>
  (await promisify(execFile)(program, args, { cwd, timeout: 600_000 })).stdout.trim();

const findProgram = (name: string): string | undefined =>
  [...(process.env['PATH'] ?? '').split(':'), '/usr/sbin', '/sbin']
    .map((folder) => join(folder, name))
    .find((path) => existsSync(path));

async function installTools(): Promise<void> {
  if ([QEMU, 'kmod', 'mke2fs'].every(findProgram)) return;
  await run('apt-get', ['-qq', 'update']);
  const install = ['-qq', 'install', '-y', '--no-install-recommends', 'qemu-system-x86', 'kmod', 'e2fsprogs'];
  await run('env', ['DEBIAN_FRONTEND=noninteractive', 'apt-get', ...install]);
}

async function unpackKernel(folder: string, root: string): Promise<string> {
  const apt = prepareAptSuite(folder, 'bookworm');
  await run('apt-get', [...apt, '-qq', 'update']);
  const dependencies = await run('apt-cache', [...apt, 'depends', 'linux-image-cloud-amd64']);
  const [kernel, version] = /linux-image-(\d\S+)/.exec(dependencies)!;
  await run('apt-get', [...apt, '-qq', 'download', kernel, 'busybox-static'], folder);
  for (const file of readdirSync(folder).filter((name) => name.endsWith('.deb')))
    await run('dpkg-deb', ['--extract', file, root], folder);
  return version!;
}

async function copyPrograms(root: string): Promise<void> {
  const copy = (from: string, to = from): void => cpSync(from, join(root, to), { recursive: true, dereference: true });
  const extensions = '/usr/lib/x86_64-linux-gnu/xtables';
  const binaries = readdirSync(extensions).map((name) => join(extensions, name));
  copy(extensions);
  for (const [name, source] of Object.entries(PROGRAMS)) {
    const path = findProgram(source);
    if (!path) throw new Error(`the guest needs ${source}; run scripts/engine on Debian to install it`);
    copy(path, `/usr/local/bin/${name}`);
    binaries.push(path);
  }
  // ldd fails for a static program, but still lists the libraries of the others.
  const listing: string = await run('ldd', binaries).catch(({ stdout }) => stdout);
  for (const library of new Set(listing.match(/\/\S+(?= \(0x)/g))) copy(library);
}

/** Builds the disk in `folder`, and returns the path of the kernel. */
async function buildDisk(folder: string): Promise<string> {
  const root = join(folder, 'root');
  const version = await unpackKernel(folder, root);
  await copyPrograms(root);
  for (const name of (await run(join(root, 'bin/busybox'), ['--list'])).split('\n'))
    if (name !== 'busybox' && !(name in PROGRAMS)) symlinkSync('busybox', join(root, 'bin', name));
  for (const name of ['proc', 'sys', 'dev', 'run', 'tmp', 'var']) mkdirSync(join(root, name), { recursive: true });
  symlinkSync('../run', join(root, 'var/run'));
  const files = {
    init: INIT,
    'etc/passwd': 'root:x:0:0::/:/bin/sh\n',
    'etc/group': 'root:x:0:\n',
    'etc/hosts': '127.0.0.1 localhost\n',
    'etc/protocols': 'ip 0 IP\nicmp 1 ICMP\ntcp 6 TCP\nudp 17 UDP\n',
    'etc/os-release': 'PRETTY_NAME=guest\n',
    'etc/resolv.conf': 'nameserver 127.0.0.1\n',
  };
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text, { mode: 0o755 });
  }
  await run(findProgram('depmod')!, ['-b', root, version]);
  await run(findProgram('mke2fs')!, ['-q', '-t', 'ext4', '-d', root, join(folder, 'disk.img'), '3G']);
  return join(root, `boot/vmlinuz-${version}`);
}

/** Reserves the ports together, so that no two are the same. */
export async function findFreePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => (server.address() as { port: number }).port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

export async function startGuest({ name, ports, link }: GuestOptions): Promise<Guest> {
  await using cleanup = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), 'wlt-guest-'));
  cleanup.defer(() => rmSync(folder, { recursive: true, force: true }));
  await installTools();
  const kernel = await buildDisk(folder);
  const free = await findFreePorts(ports.length + 1);
  const outer = new Map([ENGINE_PORT, ...ports].map((port, index) => [port, free[index]]));
  const forwards = [...outer].map(([port, onLoopback]) => `hostfwd=tcp:127.0.0.1:${onLoopback}-:${port}`);
  const boot = 'root=/dev/nvme0n1 rw rootwait init=/init console=ttyS0 mitigations=off norandmaps quiet panic=-1';
  const args = [
    // The guest is always emulated. Inside a virtual machine, KVM can accept a guest and then halt it during its boot.
    ...['-accel', 'tcg', '-smp', '1', '-m', '2048', '-nodefaults', '-display', 'none', '-no-reboot'],
    ...['-kernel', kernel, '-append', `${boot} name=${name} address=${link?.address ?? ''}`],
    ...['-drive', 'file=disk.img,format=raw,if=none,id=disk,cache=unsafe', '-device', 'nvme,drive=disk,serial=1'],
    ...['-netdev', `user,id=outer,restrict=on,${forwards}`, '-device', 'virtio-net-pci,netdev=outer,romfile='],
    ...['-serial', 'file:console.log'],
  ];
  if (link) {
    const mac = `52:54:00:00:01:${link.address.split('.')[3]!.padStart(2, '0')}`;
    args.push('-netdev', `socket,id=link,${link.socket}`, '-device', `virtio-net-pci,netdev=link,romfile=,mac=${mac}`);
  }
  const qemu = spawn('setpriv', ['--pdeathsig', 'KILL', QEMU, ...args], { cwd: folder, stdio: 'inherit' });
  cleanup.defer(async () => void (qemu.kill('SIGKILL') && (await once(qemu, 'exit'))));

  const host = `tcp://127.0.0.1:${outer.get(ENGINE_PORT)}`;
  const docker = (...args: readonly string[]): Promise<string> => run('docker', ['--host', host, ...args]);
  const readPage = (port: number, path = '/'): Promise<string | null> =>
    fetch(`http://127.0.0.1:${outer.get(port)}${path}`, {
      headers: { connection: 'close' },
      signal: AbortSignal.timeout(15_000),
    })
      .then(async (response) => (response.ok ? (await response.text()).trim() : null))
      .catch(() => null);
  const answer = await until(
    () => readPage(ENGINE_PORT, '/_ping'),
    (text) => text === 'OK' || qemu.exitCode !== null,
    900_000,
  ).catch(() => null);
  if (answer !== 'OK')
    throw new Error(`the guest's engine did not start:\n${readIfExists(join(folder, 'console.log'))}`);
  await run('docker', ['save', '--output', 'images.tar', ...IMAGES], folder);
  await docker('load', '--input', join(folder, 'images.tar'));
  const owned = cleanup.move();
  return { host, docker, readPage, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}
