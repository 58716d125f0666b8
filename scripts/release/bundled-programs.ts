// Gets the Node.js and the restic that go into the Debian package. Nothing is installed on the building machine.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { runProgram } from './run-program.ts';
import { type Architecture, type BundledProgram, downloadNode, downloadRestic } from './upstream.ts';

export interface BundledPrograms {
  readonly node: BundledProgram;
  readonly restic: BundledProgram;
}

/** The programs must run on the building machine, so a release is for that machine's architecture. */
export function findArchitecture(): Architecture {
  if (process.platform === 'linux' && process.arch === 'x64') return 'amd64';
  if (process.platform === 'linux' && process.arch === 'arm64') return 'arm64';
  throw new Error('the package and the image need Linux on amd64 or arm64; run `npm run release -- npm` instead');
}

export async function getBundledPrograms(isUpstream: boolean, folder: string): Promise<BundledPrograms> {
  const architecture = findArchitecture();
  const node = (isUpstream ? null : findOwnNode()) ?? (await downloadNode(architecture, folder));
  const restic = isUpstream || !isRecentDebian() ? await downloadRestic(architecture, folder) : unpackRestic(folder);
  return { node, restic };
}

/** Returns the running Node.js, unless it needs libraries that a server may lack, as a distribution's build does. */
function findOwnNode(): BundledProgram | null {
  const settings = Object.entries(process.config.variables);
  if (settings.some(([name, value]) => name.startsWith('node_shared') && value === true)) return null;
  const licence = [join(process.execPath, '../../LICENSE'), '/usr/share/doc/nodejs/LICENSE'].find(existsSync);
  return licence === undefined ? null : { path: process.execPath, licence };
}

/** The apt sources of other systems, Ubuntu's among them, may lead only to a restic that is too old. */
function isRecentDebian(): boolean {
  const release = readFileSync('/etc/os-release', 'utf8');
  return /^ID=debian$/m.test(release) && !/^VERSION_ID="(10|11)"/m.test(release);
}

/** Takes the same Debian package that `scripts/restic` installs for the tests. */
function unpackRestic(parent: string): BundledProgram {
  const folder = join(parent, 'restic');
  runProgram(process.execPath, ['scripts/setup/unpack-debian.ts', 'restic', folder]);
  return { path: join(folder, 'root/usr/bin/restic'), licence: join(folder, 'root/usr/share/doc/restic/copyright') };
}
