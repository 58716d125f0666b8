// Reads the files that ship with Windlass: its version, the app catalog, the systemd unit and the dashboard.
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const MAX_BUNDLED_FILE_BYTES = 256 * 1024;

export function readVersion(): string {
  const text = readFileSync(join(findPackageRoot(), 'package.json'), 'utf8');
  return (JSON.parse(text) as { readonly version: string }).version;
}

/** A package's files may carry a fixed modification time, so only the change time tells when they were installed. */
export const readInstalledAtMs = (): number => statSync(join(findPackageRoot(), 'package.json')).ctimeMs;

/** Reads the app catalog that ships with Windlass: the small text files below `apps/`. */
export function readBundledApps(): Readonly<Record<string, string>> {
  const root = join(findPackageRoot(), 'apps');
  const texts: Record<string, string> = {};
  if (!existsSync(root)) return texts;
  for (const path of readdirSync(root, { recursive: true, encoding: 'utf8' })) {
    const file = join(root, path);
    const stats = statSync(file);
    if (stats.isFile() && stats.size <= MAX_BUNDLED_FILE_BYTES) texts[path] = readFileSync(file, 'utf8');
  }
  return texts;
}

export const readPackagedUnit = (): string => readFileSync(join(findPackageRoot(), 'deploy/windlass.service'), 'utf8');

export const findDashboardDirectory = (): string => join(findPackageRoot(), 'dist', 'dashboard');

/** Searches upwards, because this module lies at another depth in a bundle than in src/ and dist/. */
function findPackageRoot(): string {
  const start = dirname(fileURLToPath(import.meta.url));
  for (let directory = start; ; directory = dirname(directory)) {
    if (existsSync(join(directory, 'package.json'))) return directory;
    if (dirname(directory) === directory)
      throw new Error(`cannot find package.json above ${start}: reinstall Windlass`);
  }
}
