// Digests the mounted files of a service, which Compose's config hash ignores.

import { createHash } from 'node:crypto';
import {
  type ComposeFile,
  type ComposeProject,
  listMounts,
  listServiceFiles,
  unescapeDollars,
} from '../compose/project.ts';
import { isWithin } from '../paths.ts';
import type { MountedContent } from '../state/desired.ts';
import type { ProjectContext } from './project-context.ts';

export const digestParts = (...parts: readonly string[]): string => {
  const hash = createHash('sha256');
  for (const part of parts) hash.update(part).update('\0');
  return hash.digest('hex');
};

/** Digests the file or folder at an absolute host path. Returns null if Windlass does not track its content. */
export function digestContent(
  context: Pick<ProjectContext, 'treeDir' | 'files' | 'salt' | 'decrypted' | 'overlayContent'>,
  path: string,
): string | null {
  const decrypted = context.decrypted?.find((file) => file.path === unescapeDollars(path));
  if (decrypted) return decrypted.digest;
  const root = `${context.treeDir}/`;
  const overlay = context.overlayContent?.get(path);
  if (overlay)
    return 'version' in overlay
      ? digestParts(context.salt, overlay.version)
      : digestContent(context, root + overlay.trackedPath);
  if (path !== context.treeDir && !path.startsWith(root)) return null;
  const inside = path === context.treeDir ? '' : path.slice(root.length).replace(/\/+$/, '');
  const under: string[] = [];
  for (const entry of context.files) {
    if (entry.path === inside) return digestParts(entry.mode, entry.oid);
    if (isWithin(entry.path, inside)) under.push(entry.path, entry.mode, entry.oid);
  }
  // The parts are joined first, because a large folder has too many of them to pass as arguments. The digest is the
  // same.
  return under.length === 0 ? null : digestParts(under.join('\0'));
}

/**
 * Returns the inline content that Compose copies into a new container. It may be secret, so digest it only with the
 * salt.
 */
export function getInjectedContent(context: ProjectContext, definition: ComposeFile): readonly (string | null)[] {
  const { content = null, environment = null } = definition;
  if (environment === null) return [content, null];
  const isSet = Object.hasOwn(context.environment, environment);
  return [content, environment, isSet ? (context.environment[environment] ?? null) : null];
}

/** The host paths that a service mounts, as binds, configs or secrets. */
export const listFileMounts = (model: ComposeProject, name: string): string[] => [
  ...listMounts(model, name).flatMap(({ type, source }) => (type === 'bind' ? source : [])),
  ...listServiceFiles(model, name).flatMap(({ definition }) => definition.file ?? []),
];

function digestMount(context: ProjectContext, source: string): Pick<MountedContent, 'digest' | 'realSource'> {
  const link = context.inputs?.links.get(source);
  return link ? { digest: link.digest, realSource: link.path } : { digest: digestContent(context, source) ?? '' };
}

export function listMountedContent(context: ProjectContext, model: ComposeProject, name: string): MountedContent[] {
  const onChange = context.extensions[name]?.onFileChange ?? { kind: 'recreate' };
  const mounts: MountedContent[] = [];
  for (const { type, source, target } of listMounts(model, name))
    if (type === 'bind') mounts.push({ kind: 'bind', source, target, ...digestMount(context, source), onChange });
  for (const { kind, source, path, target = path, definition } of listServiceFiles(model, name)) {
    const { file, external } = definition;
    if (external) continue;
    const content = file
      ? digestMount(context, file)
      : { digest: digestParts(context.salt, JSON.stringify(getInjectedContent(context, definition))) };
    // Content that Compose injects at creation cannot be refreshed in place, regardless of onFileChange.
    mounts.push({ kind, source: file ?? source, target, ...content, onChange: file ? onChange : { kind: 'recreate' } });
  }
  return mounts.filter(({ digest }) => digest !== '');
}
