// Unpacks Docker Engine and containerd from Debian unstable into a cache folder. Nothing is installed.
import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';

const CACHE = '/var/cache/windlass/servers';
const SUITE = 'sid';
const PACKAGES = ['docker.io', 'containerd', 'tini-static'];
const KEYRING = '/usr/share/keyrings/debian-archive-keyring.gpg';

const execute = (program: string, args: readonly string[], cwd = '/'): string =>
  execFileSync(program, args, { cwd, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'], timeout: 300_000 });

/** Returns the folders that contain the programs, and downloads the packages on first use. */
export function findEnginePrograms(): readonly string[] {
  const root = join(CACHE, 'dockerd');
  if (!existsSync(root)) unpackPackages(root);
  return [join(root, 'usr/sbin'), join(root, 'usr/bin')];
}

function unpackPackages(root: string): void {
  mkdirSync(CACHE, { recursive: true });
  const work = mkdtempSync(`${root}-`);
  try {
    for (const folder of ['lists/partial', 'cache/archives/partial'])
      mkdirSync(join(work, folder), { recursive: true });
    writeFileSync(join(work, 'suite.list'), `deb [signed-by=${KEYRING}] ${findDebianArchive()} ${SUITE} main\n`);
    // Separate package lists leave the system's sources and pins untouched.
    const options = [
      `Dir::Etc::sourcelist=${work}/suite.list`,
      'Dir::Etc::sourceparts=-',
      `Dir::State::lists=${work}/lists`,
      `Dir::Cache=${work}/cache`,
      'Acquire::Check-Valid-Until=false',
      'Acquire::Languages=none',
      'Acquire::Retries=3',
      'APT::Sandbox::User=root',
    ].flatMap((option) => ['-o', option]);
    execute('apt-get', [...options, '-qq', 'update']);
    execute('apt-get', [...options, '-qq', 'download', ...PACKAGES.map((name) => `${name}/${SUITE}`)], work);
    for (const file of readdirSync(work).filter((name) => name.endsWith('.deb')))
      execute('dpkg-deb', ['--extract', file, 'root'], work);
    try {
      renameSync(join(work, 'root'), root);
    } catch (error) {
      // Another test file may have finished the same download first.
      if (!existsSync(root)) throw error;
    }
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

/** Returns the Debian archive that this machine's apt sources name. */
function findDebianArchive(): string {
  const format = '$(REPO_URI) $(RELEASE) $(COMPONENT) $(CREATED_BY)';
  const targets = execute('apt-get', ['indextargets', '--no-release-info', '--format', format]);
  const codename = /^VERSION_CODENAME=(\w+)$/m.exec(readFileSync('/etc/os-release', 'utf8'))?.[1];
  const target = targets.split('\n').find((line) => line.endsWith(` ${codename} main Packages`));
  if (target === undefined) throw new Error(`apt has no source for Debian ${codename}, component main`);
  return target.slice(0, target.indexOf(' '));
}
