// Installs the distribution's packages for the small programs that tests call, if any is missing.
// With --browser, it also installs what the dashboard's tests need.
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';

const PACKAGES: Readonly<Record<string, string>> = {
  git: 'git',
  gpg: 'gpg',
  'gpg-agent': 'gpg-agent',
  openssl: 'openssl',
  ps: 'procps',
  'ssh-keygen': 'openssh-client',
  // Only root can mount the disks that these make.
  ...(process.getuid?.() === 0 && { 'mkfs.btrfs': 'btrfs-progs', 'mkfs.ext4': 'e2fsprogs' }),
};

const isOnPath = (program: string): boolean =>
  (process.env['PATH'] ?? '').split(delimiter).some((directory) => existsSync(join(directory, program)));

function install(packages: readonly string[]): void {
  if (process.getuid?.() !== 0 || !isOnPath('apt-get')) {
    console.error(`tools: some tests will fail until you install these packages: ${packages.join(' ')}`);
    return;
  }
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' };
  for (const args of [['update'], ['install', '-y', '--no-install-recommends', ...packages]])
    execFileSync('apt-get', ['-qq', ...args], { env, stdio: ['ignore', 2, 2] });
}

const missing = Object.entries(PACKAGES).flatMap(([program, name]) => (isOnPath(program) ? [] : [name]));
const hasBrowser = Boolean(process.env['WINDLASS_CHROMIUM']) || ['chromium-headless-shell', 'chromium'].some(isOnPath);
if (process.argv.includes('--browser') && !hasBrowser) missing.push('chromium-headless-shell', 'fonts-dejavu-core');
if (missing.length > 0) install(missing);
