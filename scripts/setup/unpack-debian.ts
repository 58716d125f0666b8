// Unpacks ntfy, promtool, restic or the SMTP sink from Debian's packages into FOLDER, as FOLDER/bin/NAME.
// apt runs with lists of its own, so the machine's sources and packages stay as they are.
//   node scripts/setup/unpack-debian.ts NAME FOLDER
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';

/** Debian 12 has no package of ntfy or promtool alone, and an old restic. Those of Debian 13 run on its C library. */
const NEWER_SUITE = 'trixie';
const KEYRING = '/usr/share/keyrings/debian-archive-keyring.gpg';

const [name = '', target = ''] = process.argv.slice(2);
if (!['ntfy', 'promtool', 'restic', 'aiosmtpd'].includes(name) || target === '') {
  console.error('usage: node scripts/setup/unpack-debian.ts ntfy|promtool|restic|aiosmtpd FOLDER');
  process.exit(2);
}
const folder = resolve(target);
const work = join(folder, 'apt');
const downloads = join(work, 'cache/archives');
const root = join(folder, 'root');
const program = join(folder, 'bin', name);
const codename = /^VERSION_CODENAME=(\S+)/m.exec(readFileSync('/etc/os-release', 'utf8'))?.[1] ?? '';
const aptOptions = [
  `Dir::State::lists=${work}/lists`,
  `Dir::Cache=${work}/cache`,
  'Acquire::Check-Valid-Until=false',
  'Acquire::Languages=none',
  'Acquire::Retries=3',
  'APT::Sandbox::User=root',
  'Debug::NoLocking=true',
];

function runApt(...args: string[]): string {
  const options = aptOptions.flatMap((option) => ['-o', option]);
  return execFileSync('apt-get', ['-qq', ...options, ...args], { cwd: downloads, encoding: 'utf8' });
}

/** Points apt at the newer suite in the archive that the machine's own sources name. */
function selectNewerSuite(): void {
  const archive = runApt('indextargets', '--no-release-info', '--format', '$(RELEASE) $(COMPONENT) $(REPO_URI)')
    .split('\n')
    .find((line) => line.startsWith(`${codename} main `))
    ?.split(' ')[2];
  if (!archive) throw new Error(`apt has no source for ${codename} main; add one, or put ${name} into PATH`);
  writeFileSync(join(work, 'sources.list'), `deb [signed-by=${KEYRING}] ${archive} ${NEWER_SUITE} main\n`);
  aptOptions.push(`Dir::Etc::sourcelist=${work}/sources.list`, 'Dir::Etc::sourceparts=-');
}

function updateLists(): void {
  try {
    runApt('update');
  } catch {
    // One broken third-party source fails the update. The download reports whether anything is really missing.
  }
}

function unpackDownloads(): void {
  for (const file of readdirSync(downloads).filter((entry) => entry.endsWith('.deb')))
    execFileSync('dpkg-deb', ['--extract', join(downloads, file), root]);
}

function unpackProgram(): void {
  if (codename === 'bookworm') selectNewerSuite();
  updateLists();
  runApt('download', name);
  unpackDownloads();
  symlinkSync(join(root, 'usr/bin', name), program);
}

/** apt also downloads whatever the machine lacks of the sink's dependencies, which may include Python itself. */
function unpackSmtpSink(): void {
  updateLists();
  runApt('install', '--yes', '--download-only', '--reinstall', '--no-install-recommends', 'python3-aiosmtpd');
  unpackDownloads();
  const python = spawnSync(join(root, 'usr/bin/python3'), ['-V']).error
    ? '/usr/bin/python3'
    : `${root}/usr/bin/python3`;
  const libraries = readdirSync(root, { recursive: true, encoding: 'utf8' })
    .filter((path) => /^(usr\/)?lib\/[^/]+-linux-gnu[^/]*$/.test(path))
    .map((path) => join(root, path));
  const quote = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`;
  const variables = `LD_LIBRARY_PATH=${quote(libraries.join(':'))} PYTHONPATH=${quote(`${root}/usr/lib/python3/dist-packages`)}`;
  writeFileSync(program, `#!/bin/sh\n${variables} exec ${quote(python)} -u -m aiosmtpd "$@"\n`, { mode: 0o755 });
}

for (const path of [join(work, 'lists/partial'), join(downloads, 'partial'), join(folder, 'bin')])
  mkdirSync(path, { recursive: true });
if (name === 'aiosmtpd') unpackSmtpSink();
else unpackProgram();
rmSync(work, { recursive: true });
execFileSync(program, ['--help'], { stdio: 'pipe' });
