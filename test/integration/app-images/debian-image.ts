// Builds an image from Debian's packages without a registry. The packages are unpacked, and no install script runs.
// The engine is the cache: an image is rebuilt only when its recipe or this file changes.
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { lstatSync } from 'node:fs';
import { chmod, copyFile, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { prepareAptSuite } from '../../versions/apt-suite.ts';

const SUITE = 'bookworm';
const RECIPE_LABEL = 'dev.windlass.recipe';
/** Dependencies that only install scripts and unused tools need. */
const UNNEEDED =
  /^(?:perl.*|libperl.*|lib.*-perl|debconf|dpkg|tar|usrmerge|init-system-helpers|libdb5\.3|libgdbm.*|libllvm.*|libz3.*|locales|postgresql.*-common)$/;
const UNNEEDED_PATHS = ['usr/share/doc', 'usr/share/man', 'usr/share/locale', 'usr/share/info', 'gconv'];

export interface ImageRecipe {
  /** Use a name outside `windlass-test/`, because a private engine copies all of those images by default. */
  readonly tag: string;
  /** They are unpacked with their dependencies. BusyBox provides the commands that they lack. */
  readonly packages: readonly string[];
  /** The user's group has the same name and ID. The user owns `folders`. */
  readonly user: { readonly name: string; readonly id: number; readonly home: string; readonly folders: string[] };
  /** File contents by path. A file that starts with `#!` is executable. */
  readonly files: Readonly<Record<string, string>>;
  /** Programs of this machine, by their path in the image. The function is called only for a build. */
  readonly programs?: Readonly<Record<string, () => string>>;
  /** Changes the unpacked files. The function is called only for a build. */
  readonly adjust?: (root: string) => void;
  /** Dockerfile instructions, as `docker import --change` accepts them. */
  readonly instructions: readonly string[];
}

const run = async (program: string, args: readonly string[], cwd = '/'): Promise<string> =>
  (await promisify(execFile)(program, args, { cwd, timeout: 300_000 })).stdout.trim();

export async function ensureImage(recipe: ImageRecipe): Promise<void> {
  const digest = createHash('sha256')
    .update(JSON.stringify(recipe))
    .update(await readFile(import.meta.filename))
    .digest('hex');
  if (await run('docker', ['images', '--quiet', '--filter', `label=${RECIPE_LABEL}=${digest}`, recipe.tag])) return;
  const outdated = await run('docker', ['images', '--quiet', recipe.tag]);
  const work = await mkdtemp(join(tmpdir(), 'wlt-image-'));
  try {
    const root = join(work, 'root');
    await unpackPackages(work, root, ['busybox-static', ...recipe.packages]);
    await addFiles(root, recipe);
    recipe.adjust?.(root);
    await linkBusybox(root);
    const archive = join(work, 'root.tar');
    const { id, folders } = recipe.user;
    const owned = folders.map((folder) => `.${folder}`);
    const excluded = [...UNNEEDED_PATHS, ...owned].map((path) => `--exclude=${path}`);
    await run('tar', ['-cf', archive, '--numeric-owner', '--owner=0', '--group=0', ...excluded, '.'], root);
    await run('tar', ['-rf', archive, '--numeric-owner', `--owner=${id}`, `--group=${id}`, ...owned], root);
    const changes = [
      'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
      `LABEL ${RECIPE_LABEL}=${digest}`,
      ...recipe.instructions,
    ];
    await run('docker', ['import', ...changes.flatMap((change) => ['--change', change]), archive, recipe.tag]);
  } finally {
    await rm(work, { recursive: true, force: true });
  }
  // An outdated image stays while a container uses it.
  if (outdated) await run('docker', ['image', 'rm', outdated]).catch(() => {});
}

async function unpackPackages(work: string, root: string, packages: readonly string[]): Promise<void> {
  const options = prepareAptSuite(work, SUITE);
  await run('apt-get', [...options, '-qq', 'update']);
  // With an empty status file, apt lists every dependency instead of only those that this machine lacks.
  await writeFile(join(work, 'status'), '');
  const listing = await run('apt-get', [
    ...[...options, '-o', `Dir::State::status=${work}/status`],
    ...['-qq', 'install', '--no-install-recommends', '--print-uris', ...packages],
  ]);
  const names = [...listing.matchAll(/^'\S+' ([^_]+)_/gm)].map(([, name = '']) => name);
  await run('apt-get', [...options, '-qq', 'download', ...names.filter((name) => !UNNEEDED.test(name))], work);
  for (const file of await readdir(work))
    if (file.endsWith('.deb')) await run('dpkg-deb', ['--extract', file, root], work);
}

async function addFiles(root: string, { user, files, programs = {} }: ImageRecipe): Promise<void> {
  for (const folder of ['/tmp', '/root', ...user.folders]) await mkdir(join(root, folder), { recursive: true });
  await chmod(join(root, 'tmp'), 0o1777);
  await rm(join(root, 'var/run'), { recursive: true, force: true });
  await mkdir(join(root, 'var'), { recursive: true });
  await symlink('../run', join(root, 'var/run'));
  const accounts = {
    '/etc/passwd': `root:x:0:0::/root:/bin/sh\n${user.name}:x:${user.id}:${user.id}::${user.home}:/bin/sh\n`,
    '/etc/group': `root:x:0:\n${user.name}:x:${user.id}:\n`,
  };
  for (const [path, text] of Object.entries({ ...accounts, ...files })) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), text, { mode: text.startsWith('#!') ? 0o755 : 0o644 });
  }
  for (const [path, find] of Object.entries(programs)) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await copyFile(find(), join(root, path));
  }
}

async function linkBusybox(root: string): Promise<void> {
  const exists = (path: string): boolean => lstatSync(join(root, path), { throwIfNoEntry: false }) !== undefined;
  for (const name of (await run(join(root, 'bin/busybox'), ['--list'])).split('\n')) {
    if (exists(`bin/${name}`) || exists(`usr/bin/${name}`)) continue;
    await symlink('/bin/busybox', join(root, name === 'env' ? 'usr/bin' : 'bin', name));
  }
}
