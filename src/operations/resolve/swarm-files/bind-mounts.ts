// Turns read-only bind mounts of repository paths into configs and secrets, because the nodes have no checkout.

import { posix } from 'node:path';
import { findHostPathOf } from '../../../core/archive/sealed-path.ts';
import type { ComposeMount, ServiceMount } from '../../../core/compose/project.ts';
import { isWithin } from '../../../core/paths.ts';
import type { Place } from '../../../core/spec/diagnostic.ts';
import type { TreeEntry } from '../../../core/state/listing.ts';
import type { SwarmFileKind } from '../../../core/swarm/desired.ts';
import type { FileTarget } from '../../../core/swarm/objects.ts';
import { findLocalData } from '../../overlay/local-data.ts';
import { pathWithin } from '../../stack-paths.ts';
import type { Resolution } from '../resolution.ts';
import type { FileSet } from './file-set.ts';
import { type FileContent, findOverlayFile, readHostFile, readTrackedFile } from './read-content.ts';

const MAX_FOLDER_FILES = 100;
/** Empty files that only make git keep a folder. */
const PLACEHOLDER = /(?:^|\/)\.(?:git)?keep$/;
const DATA_HELP = 'for data, use a named volume, or an absolute path that exists on the nodes';

export interface MountedFile {
  readonly kind: SwarmFileKind;
  readonly name: string;
  readonly target: FileTarget;
}

export interface BindContext {
  readonly resolution: Resolution;
  readonly files: FileSet;
  readonly service: string;
  readonly decrypts: boolean;
  /** The targets of all mounts, configs and secrets of the service. */
  readonly targets: readonly string[];
  readonly place: Place;
}

interface ConvertedBind {
  readonly files: readonly MountedFile[];
  /** What remains under `volumes`. */
  readonly volumes: readonly ComposeMount[];
}

const REFUSED: ConvertedBind = { files: [], volumes: [] };

export async function convertBind(context: BindContext, volume: ServiceMount): Promise<ConvertedBind> {
  const { resolution } = context;
  const { tracked, treeDir } = resolution;
  const written = pathWithin(treeDir, volume.source);
  // A restore has put its copy of a host folder on the node.
  const original = findHostPathOf(volume.source);
  const isRestored = original !== null && resolution.variant.private?.paths?.some((path) => isWithin(original, path));
  if (written === null || isRestored) return { files: [], volumes: [volume] };

  const target = posix.resolve('/', volume.target);
  const shown = written || 'the repository';
  const path = (await tracked.followLinks(written)) ?? written;
  const entries = tracked.list(path);
  const overlayFile = entries.length === 0 ? await findOverlayFile(resolution, written) : null;
  if (entries.length === 0 && overlayFile === null)
    return refuse(context, `${shown}, which is not in git`, `commit it and mount it with \`:ro\`; ${DATA_HELP}`, {
      mayBeInOverlay: volume.read_only === true,
    });
  if (!volume.read_only)
    return refuse(context, `${shown} writable`, `add \`:ro\` if the service only reads it; ${DATA_HELP}`);

  if (overlayFile !== null) {
    const content = await readHostFile(resolution, overlayFile, { ...context, kind: 'secret' }, written);
    const isExecutable = await isExecutableOnHost(resolution, overlayFile);
    return { files: mountFile(context, written, target, content, isExecutable), volumes: [] };
  }
  const entry = tracked.get(path);
  if (entry) return { files: await mountTracked(context, entry, target, ''), volumes: [] };

  if (entries.length > MAX_FOLDER_FILES)
    return refuse(
      context,
      `${shown}, which has ${entries.length} files; at most ${MAX_FOLDER_FILES} can become configs`,
      'mount only the files that the service needs, or put the folder into the image',
    );
  await warnAboutUntrackedFiles(context, path);
  return {
    files: await mountFolder(context, path, entries, target),
    // A bind mount hides what the image has in that folder. Configs alone would leave it visible.
    volumes: [{ type: 'tmpfs', target: volume.target, tmpfs: { mode: 0o755 } }],
  };
}

async function mountFolder(
  context: BindContext,
  folder: string,
  entries: readonly TreeEntry[],
  folderTarget: string,
): Promise<readonly MountedFile[]> {
  const { tracked } = context.resolution;
  const deeperTargets = context.targets.filter((other) => pathWithin(folderTarget, other));
  const mounted: MountedFile[] = [];
  for (const { path } of entries) {
    const subpath = posix.relative(`/${folder}`, `/${path}`);
    const target = posix.join(folderTarget, subpath);
    if (PLACEHOLDER.test(subpath) || deeperTargets.some((deeper) => pathWithin(deeper, target) !== null)) continue;
    const entry = tracked.get((await tracked.followLinks(path)) ?? '');
    if (entry) mounted.push(...(await mountTracked(context, entry, target, subpath)));
    else refuse(context, `${path}, a link that leads to no file in git`, 'replace the link with the files');
  }
  return mounted;
}

async function warnAboutUntrackedFiles({ resolution, service, place }: BindContext, path: string): Promise<void> {
  const { deps, stack } = resolution;
  const { overlay } = deps.hostFiles;
  if (overlay === null) return;
  const location = posix.join(overlay, path);
  if ((await findLocalData(deps, { path, isWritable: false, location, files: stack.files })).length === 0) return;
  resolution.warn({
    code: 'MOUNT_NOT_SHARED',
    summary: `service ${service} gets only the committed files of ${path || 'the repository'}, but ${location} has others`,
    help: 'commit them, or mount each of them with `:ro`',
    place,
  });
}

async function mountTracked(
  context: BindContext,
  entry: TreeEntry,
  target: string,
  subpath: string,
): Promise<readonly MountedFile[]> {
  if (entry.mode === '160000') return refuse(context, `the submodule ${entry.path}`, 'commit its files instead').files;
  const content = await readTrackedFile(context.resolution, entry, { ...context, kind: 'config', subpath });
  return mountFile(context, entry.path, target, content, entry.mode === '100755');
}

function mountFile(
  { files, place }: BindContext,
  path: string,
  target: string,
  content: FileContent | null,
  isExecutable: boolean,
): readonly MountedFile[] {
  if (content === null) return [];
  // The API returns the content of a config, so only what git shows becomes one.
  const kind = content.isDecrypted || content.committed === null ? 'secret' : 'config';
  const key = posix.basename(path);
  const name = files.add({ kind, key, spec: { Name: `${files.namespace}_${key}` }, place }, content);
  return [{ kind, name, target: { Name: target, UID: '0', GID: '0', Mode: isExecutable ? 0o555 : 0o444 } }];
}

async function isExecutableOnHost({ deps }: Resolution, path: string): Promise<boolean> {
  for await (const { mode } of deps.hostFiles.walk(path)) return (mode & 0o100) !== 0;
  return false;
}

function refuse(
  { resolution, service, place }: BindContext,
  what: string,
  help: string,
  { mayBeInOverlay = false } = {},
): ConvertedBind {
  resolution[mayBeInOverlay ? 'blockUnlessSupplied' : 'block']({
    code: 'SWARM_MOUNT_REFUSED',
    summary: `service ${service} mounts ${what}`,
    detail: 'the nodes of a Swarm have no copy of the repository, so a relative mount must become read-only configs',
    help,
    place,
  });
  return REFUSED;
}
