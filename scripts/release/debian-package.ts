// Builds the Debian package. It owns no file in /etc or /var, so that removing or purging it cannot delete any data.
import { hash } from 'node:crypto';
import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import manifest from '../../package.json' with { type: 'json' };
import { PACKAGED_PROGRAMS } from '../../src/core/setup/debian-package.ts';
import { type BundledPrograms, findArchitecture } from './bundled-programs.ts';
import { runProgram } from './run-program.ts';

const HOME = 'usr/lib/windlass';
const DOCS = 'usr/share/doc/windlass';

export interface PackageInput {
  /** The unpacked npm tarball, with its dependencies. */
  readonly installation: string;
  readonly programs: BundledPrograms;
  /** An empty folder, in which the package's files are laid out. */
  readonly tree: string;
  readonly output: string;
}

export function buildDebianPackage({ installation, programs, tree, output }: PackageInput): void {
  const copies: Record<string, string> = {
    [HOME]: installation,
    [PACKAGED_PROGRAMS.node]: programs.node.path,
    [PACKAGED_PROGRAMS.restic]: programs.restic.path,
    [`${DOCS}/copyright`]: join(installation, 'LICENSE'),
    // Small systems leave out /usr/share/doc, so the licences of the two programs stay in the package's own folder.
    [`${HOME}/licences/node`]: programs.node.licence,
    [`${HOME}/licences/restic`]: programs.restic.licence,
    [PACKAGED_PROGRAMS.windlass]: join(import.meta.dirname, 'debian/windlass'),
  };
  for (const [path, source] of Object.entries(copies))
    cpSync(source, join(tree, path), { recursive: true, verbatimSymlinks: true });
  for (const [path, text] of Object.entries(renderCompletions(installation, programs)))
    saveFile(join(tree, path), text);
  saveFile(join(tree, 'DEBIAN/md5sums'), listChecksums(tree));
  saveFile(join(tree, 'DEBIAN/control'), renderControl(tree, programs));
  for (const script of ['prerm', 'postinst'])
    cpSync(join(import.meta.dirname, 'debian', script), join(tree, 'DEBIAN', script));
  // The builder's umask must neither hide the files from users nor let them change a program that root runs.
  runProgram('chmod', ['-R', 'u=rwX,go=rX,a-s', tree]);
  runProgram('dpkg-deb', ['--root-owner-group', '-Zzstd', '-z9', '--build', tree, output]);
}

function saveFile(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

function renderCompletions(installation: string, { node }: BundledPrograms): Record<string, string> {
  // dist/main.js would leave its cache of compiled code in the installation.
  const render = (shell: string): string =>
    runProgram(node.path, [join(installation, 'dist/bundle/main.mjs'), 'completion', shell]);
  return {
    'usr/share/bash-completion/completions/windlass': render('bash'),
    'usr/share/fish/vendor_completions.d/windlass.fish': render('fish'),
    // zsh loads this file at the first completion, which the last line then carries out.
    'usr/share/zsh/vendor-completions/_windlass': `#compdef windlass\n${render('zsh')}_bash_complete -o default -F _windlass\n`,
  };
}

function listChecksums(tree: string): string {
  return readdirSync(tree, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort()
    .map((path) => `${hash('md5', readFileSync(path))}  ${relative(tree, path)}\n`)
    .join('');
}

/** Returns the newest version of the C library whose symbols one of the programs names. */
function findLibcVersion({ node, restic }: BundledPrograms): string {
  const texts = [node, restic].map(({ path }) => readFileSync(path, 'latin1'));
  const minors = texts.flatMap((text) => [...text.matchAll(/\0GLIBC_2\.(\d+)/g)].map((match) => Number(match[1])));
  return `2.${Math.max(...minors)}`;
}

/** The revision is the time of the build. Without it, apt would skip a new build of the version that is installed. */
function formatPackageVersion(): string {
  const revision = new Date().toISOString().replace(/\..*|\D/g, '');
  // Debian sorts a version with a tilde before the release, as npm does one with a hyphen.
  return `${manifest.version.replaceAll('-', '~')}-${revision}`;
}

/** Docker is only recommended, or apt would remove Windlass when one Docker package is removed to make way for another. */
function renderControl(tree: string, programs: BundledPrograms): string {
  const nodeVersion = runProgram(programs.node.path, ['--print', 'process.versions.node']).trim();
  const resticVersion = runProgram(programs.restic.path, ['version']).split(' ')[1];
  return `Package: windlass
Version: ${formatPackageVersion()}
Architecture: ${findArchitecture()}
Maintainer: The Windlass project
Section: admin
Priority: optional
Installed-Size: ${Number.parseInt(runProgram('du', ['-sk', tree]), 10)}
Depends: git, libatomic1, libc6 (>= ${findLibcVersion(programs)}), libstdc++6
Recommends: ca-certificates, docker-ce | docker.io | moby-engine, openssh-client, procps
Description: ${manifest.description}
 Windlass deploys stacks from git, repairs drift, and looks after their data.
 The package has its own Node.js ${nodeVersion} and restic ${resticVersion}. Their licences
 are in /${HOME}/licences.
`;
}
