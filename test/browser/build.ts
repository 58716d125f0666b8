// Builds the dashboard for the browser tests.
import { execFile } from 'node:child_process';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';

const ROOT = resolve(import.meta.dirname, '../..');

/** The sample's controller serves this folder. */
export const BUILD_FOLDER = join(ROOT, 'dist/dashboard');

/** Does nothing if the build is newer than its sources. */
export async function buildDashboard(): Promise<void> {
  await promisify(execFile)(process.execPath, [join(ROOT, 'scripts/build/dashboard.mjs')], { cwd: ROOT });
}
