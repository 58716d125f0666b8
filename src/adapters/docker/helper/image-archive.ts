// Builds the helper image from the controller's own programs and their libraries, so that it needs no registry.
import { existsSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { dirname, isAbsolute, join } from 'node:path';
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { parseJsonMap } from '../../../core/json.ts';
import type { FileCache } from '../../../ports/file-cache.ts';
import { NO_CACHE } from '../../archive/remote/disk-cache.ts';
import { identifyFiles } from '../../files/file-identity.ts';
import type { Programs } from '../../process/run.ts';
import { packTar, type TarEntry } from './tar-format.ts';

/** The programs that a helper container may run. */
export const HELPER_PROGRAMS = [
  ...['tar', 'find', 'xargs', 'cat', 'chmod', 'chown', 'cp', 'dd', 'df', 'du', 'env', 'ln', 'mkdir', 'mv'],
  ...['cmp', 'readlink', 'realpath', 'rm', 'rmdir', 'sha256sum', 'sleep', 'stat', 'sync', 'test', 'timeout'],
] as const;

/** Only the relay to a container's ports needs bash, so a controller without it still gets an image. */
const OPTIONAL_PROGRAMS = ['bash'] as const;

/** These programs must be GNU's. The others may also come from uutils, the Rust rewrite of coreutils. */
export const GNU_PROGRAMS = ['tar', 'find', 'cp'] as const;

/** Docker's name for the controller's CPU architecture. */
export const OWN_ARCHITECTURE: string =
  { x64: 'amd64', ia32: '386', ppc64: 'ppc64le' }[process.arch as string] ?? process.arch;

const REPOSITORY = 'windlass-helper';
const RUN_TIMEOUT_MS = 30_000;
/** Decides which file the name of a library means. */
const LINKER_CACHE = '/etc/ld.so.cache';

/**
 * The image `files` has the basic programs, and `restic` adds restic. restic is several times the size of all other
 * programs, so only the nodes that need it get that image.
 */
export type ImageKind = 'files' | 'restic';

export interface ImageArchive {
  /** The tag is derived from the content. */
  readonly name: string;
  /** The input of `docker load`. The image ID depends only on the content, so concurrent loads give one image. */
  pack(): Promise<Buffer>;
}

type ProgramPaths = ReadonlyMap<string, string>;

interface Layer {
  readonly libraries: readonly string[];
  readonly digest: string;
  /** The identity of the libraries and the linker's cache from before the libraries were read. */
  readonly libraryIdentity: string | null;
}

/** Throws an Error whose message names what the controller lacks. */
export async function buildImageArchive(
  run: Programs['run'],
  kind: ImageKind,
  cache: FileCache = NO_CACHE,
): Promise<ImageArchive> {
  if (process.platform !== 'linux') throw new Error('the controller does not run Linux');
  const programs = new Map<string, string>(HELPER_PROGRAMS.map((name) => [name, findProgram(name)]));
  for (const name of OPTIONAL_PROGRAMS) {
    const path = locateProgram(name);
    if (path !== undefined) programs.set(name, path);
  }
  if (kind === 'restic') {
    // This must be the restic that the controller itself runs.
    programs.set('restic', findProgram('restic', listPathFolders()));
    programs.set('sh', findProgram('sh'));
  }
  const { libraries, digest: layerDigest } = await describeLayer(run, programs, cache, kind);
  // The library folders go into LD_LIBRARY_PATH, because the image has no cache for the dynamic linker.
  const libraryPath = [...new Set(libraries.map((path) => dirname(path)))].join(':');
  const config = encodeJson({
    architecture: OWN_ARCHITECTURE,
    os: 'linux',
    config: { Env: ['PATH=/usr/bin', `LD_LIBRARY_PATH=${libraryPath}`] },
    rootfs: { type: 'layers', diff_ids: [`sha256:${layerDigest}`] },
  });
  const name = `${REPOSITORY}:${sha256Hex(config).slice(0, 16)}`;
  const manifest = encodeJson([{ Config: 'config.json', RepoTags: [name], Layers: ['layer.tar'] }]);
  async function pack(): Promise<Buffer> {
    // The layer is read again for each load, because it is too large to keep.
    const layer = await packLayer(programs, libraries);
    if (sha256Hex(layer) !== layerDigest) {
      // Another version of Windlass may have packed the same programs differently.
      await cache.delete(kind);
      throw new Error("the controller's programs have changed");
    }
    const files = Object.entries({ 'manifest.json': manifest, 'config.json': config, 'layer.tar': layer });
    return packTar(files.map(([path, content]) => ({ path, kind: 'file', content })));
  }
  return { name, pack };
}

/**
 * Saves each command from running `ldd` and hashing tens of megabytes. A cached layer cannot be stale, because it is
 * used only while every program, every library and the linker's cache has the identity that it had before it was read.
 */
async function describeLayer(
  run: Programs['run'],
  programs: ProgramPaths,
  cache: FileCache,
  kind: ImageKind,
): Promise<Layer> {
  const identity = await identifyFiles([...programs.values()]);
  const bytes = identity === null ? null : await cache.get(kind, identity);
  const cached = bytes && (parseJsonMap(Buffer.from(bytes).toString()) as Layer | null);
  if (cached?.libraryIdentity && cached.libraryIdentity === (await identifyLibraries(cached.libraries))) return cached;
  const layer = await examineLayer(run, programs);
  if (identity !== null) await cache.put(kind, identity, encodeJson(layer));
  return layer;
}

const identifyLibraries = (libraries: readonly string[]): Promise<string | null> =>
  identifyFiles([...libraries, LINKER_CACHE]);

async function examineLayer(run: Programs['run'], programs: ProgramPaths): Promise<Layer> {
  const readOutput = (program: string, args: readonly string[]): Promise<string> =>
    run({
      program,
      args,
      cwd: '/',
      env: { LC_ALL: 'C', PATH: '/usr/bin:/bin' },
      deadlineMs: RUN_TIMEOUT_MS,
      signal: AbortSignal.timeout(RUN_TIMEOUT_MS),
    }).then(({ stdout }) => stdout);
  for (const name of GNU_PROGRAMS)
    if (!(await readOutput(programs.get(name)!, ['--version'])).includes('(GNU '))
      throw new Error(`the controller's \`${name}\` is not the GNU version`);
  const linked = await readOutput(findProgram('ldd'), [...programs.values()]);
  const libraries = [
    ...new Set([...linked.matchAll(/^\s+(?:\S+ => )?(\/\S+) \(0x/gm)].map((match) => match[1]!)),
  ].sort();
  const libraryIdentity = await identifyLibraries(libraries);
  return { libraries, libraryIdentity, digest: sha256Hex(await packLayer(programs, libraries)) };
}

const packLayer = async (programs: ProgramPaths, libraries: readonly string[]): Promise<Buffer> =>
  packTar([...(await readPrograms(programs)), ...(await Promise.all(libraries.map((path) => readEntry(path, path))))]);

const listPathFolders = (): string[] => (process.env['PATH'] ?? '').split(':').filter((folder) => isAbsolute(folder));

function findProgram(name: string, folders?: readonly string[]): string {
  const path = locateProgram(name, folders);
  if (path === undefined) throw new Error(`the controller has no \`${name}\``);
  return path;
}

function locateProgram(
  name: string,
  folders: readonly string[] = ['/usr/bin', '/bin', ...listPathFolders()],
): string | undefined {
  // Where uutils is the default, Ubuntu keeps the GNU programs under names such as `gnustat`.
  return folders
    .flatMap((folder) => [join(folder, `gnu${name}`), join(folder, name)])
    .find((candidate) => existsSync(candidate));
}

/** uutils is one large program with many names, so it is packed only once. */
async function readPrograms(programs: ProgramPaths): Promise<TarEntry[]> {
  const namesByInode = new Map<string, string>();
  const entries: TarEntry[] = [];
  for (const [name, path] of programs) {
    const { dev, ino } = await stat(path, { bigint: true });
    const packed = namesByInode.get(`${dev}:${ino}`);
    if (packed === undefined) {
      namesByInode.set(`${dev}:${ino}`, name);
      entries.push(await readEntry(path, `/usr/bin/${name}`));
    } else entries.push({ path: `usr/bin/${name}`, kind: 'link', content: Buffer.from(packed) });
  }
  return entries;
}

async function readEntry(source: string, target: string): Promise<TarEntry> {
  return { path: target.slice(1), kind: 'file', content: await readFile(source), mode: 0o755 };
}

const encodeJson = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));
