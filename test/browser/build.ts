// Builds the dashboard for the browser tests.
import { execFile } from 'node:child_process';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';

const ROOT = resolve(import.meta.dirname, '../..');

/** A controller that runs from the sources serves this folder. */
export const BUILD_FOLDER = join(ROOT, 'dist/dashboard');

export async function buildDashboard(): Promise<void> {
  const args = [join(ROOT, 'node_modules/vite/bin/vite.js'), 'build', '--config', 'dashboard/vite.config.ts'];
  // Vitest sets NODE_ENV to "test", with which Vite would bundle React's development build.
  await promisify(execFile)(process.execPath, args, { cwd: ROOT, env: { ...process.env, NODE_ENV: 'production' } });
}
