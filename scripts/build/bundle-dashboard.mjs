// Bundles dashboard/ into dist/dashboard.
import { readdirSync, statSync } from 'node:fs';
import path from 'node:path';
import { root } from '../setup/set-up.mjs';

const source = path.join(root, 'dashboard');
const output = path.join(root, 'dist', 'dashboard');

export async function bundleDashboard() {
  // Vite bundles React's development build under any other value, such as the one that a test runner sets.
  process.env.NODE_ENV = 'production';
  const { build } = await import('vite');
  await build({ configFile: path.join(source, 'vite.config.ts'), configLoader: 'native' });
}

/** The dashboard also bundles functions of src/core. */
export function isDashboardCurrent() {
  const builtMs = statSync(path.join(output, 'index.html'), { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const files = [source, path.join(root, 'src', 'core')].flatMap((folder) =>
    readdirSync(folder, { recursive: true }).map((file) => path.join(folder, file)),
  );
  return [...files, path.join(root, 'package-lock.json')].every((file) => statSync(file).mtimeMs < builtMs);
}
