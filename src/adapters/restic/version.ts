// Judges the output of `restic version`, and tells when that output may have changed.
import { stat } from 'node:fs/promises';
import { delimiter, resolve } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { identifyFiles } from '../files/file-identity.ts';

const [MIN_MAJOR, MIN_MINOR] = [0, 18];
/** restic has over 20 MB. A much smaller file is a wrapper, which may start another restic each time. */
const MIN_PROGRAM_BYTES = 10_000_000;

/** Identifies every file in PATH that has the program's name. Returns null if that does not determine the version. */
export async function identifyRestic(program: string): Promise<string | null> {
  const paths = (process.env['PATH'] ?? '').split(delimiter).map((folder) => resolve('/', folder, program));
  const identity = await identifyFiles(paths);
  const sizes = await Promise.all(paths.map(async (path) => (await stat(path).catch(() => null))?.size));
  return sizes.some((sizeBytes) => sizeBytes !== undefined && sizeBytes < MIN_PROGRAM_BYTES) ? null : identity;
}

/** Returns the fault RESTIC_UNFIT, or null if Windlass can use this restic. */
export function findVersionProblem(exitCode: number, stdout: string): Fault | null {
  const [, major, minor] = /^restic (\d{1,5})\.(\d{1,5})[.\s-]/.exec(stdout) ?? [];
  if (exitCode !== 0 || major === undefined || minor === undefined)
    return new Fault('RESTIC_UNFIT', `\`restic version\` did not print a version (exit code ${exitCode})`);
  if (Number(major) > MIN_MAJOR || (Number(major) === MIN_MAJOR && Number(minor) >= MIN_MINOR)) return null;
  return new Fault(
    'RESTIC_UNFIT',
    `restic ${major}.${minor} is too old: version ${MIN_MAJOR}.${MIN_MINOR} or newer is required`,
    { data: { found: `${major}.${minor}` } },
  );
}
