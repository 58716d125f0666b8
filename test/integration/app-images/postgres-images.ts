// Two major versions of PostgreSQL as tags of one repository: Debian's 15, and the same image with conda-forge's 16.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { dirname, join, normalize } from 'node:path';
import { docker } from '../../e2e/fleet.ts';
import { findServerProgram } from '../../servers.ts';

export const POSTGRES = 'windlass-test-apps/postgres';

const BASE = 'windlass-test/postgres:15';
const RECIPE_LABEL = 'dev.windlass.recipe';
const PROGRAMS = ['postgres', 'initdb', 'pg_ctl', 'pg_isready', 'psql'];

export function ensurePostgresImages(): void {
  const base = docker('image', 'inspect', '--format', '{{.Id}}', BASE);
  docker('tag', BASE, `${POSTGRES}:15`);
  const digest = createHash('sha256')
    .update(base)
    .update(readFileSync(import.meta.filename))
    .digest('hex');
  if (docker('images', '--quiet', '--filter', `label=${RECIPE_LABEL}=${digest}`, `${POSTGRES}:16`)) return;
  const bin = dirname(findServerProgram('postgres').path);
  const container = docker('create', BASE);
  try {
    execFileSync('docker', ['cp', '-', `${container}:/`], { input: packInstallation(dirname(bin)) });
    const changes = [`ENV PATH=${bin}:/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin`, `LABEL ${RECIPE_LABEL}=${digest}`];
    docker('commit', ...changes.flatMap((change) => ['--change', change]), container, `${POSTGRES}:16`);
  } finally {
    docker('rm', '-v', container);
  }
}

/** The programs contain their prefix, so the files keep their paths. */
function packInstallation(prefix: string): Buffer {
  const programs = PROGRAMS.map((name) => join(prefix, 'bin', name));
  const linked = execFileSync('ldd', programs, { encoding: 'utf8' }).match(/(?<==> )\S+/g) ?? [];
  const libraries = new Set(linked.map((path) => normalize(path)).filter((path) => path.startsWith(prefix)));
  const others = ['lib/plpgsql.so', 'lib/dict_snowball.so', 'share'].map((path) => join(prefix, path));
  const excluded = ['doc', 'man', 'locale', 'terminfo'].map((name) => `--exclude=share/${name}`);
  const paths = [...programs, ...libraries, ...others].map((path) => path.slice(1));
  return execFileSync('tar', ['-ch', '-C', '/', ...excluded, ...paths], { maxBuffer: 512 << 20 });
}
