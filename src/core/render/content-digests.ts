// Digests the mounted files and build inputs of a service, which Compose's config hash ignores.
import { createHash } from 'node:crypto';
import { isWithin } from '../paths.ts';
import type { DesiredService, MountedContent } from '../state/desired.ts';
import type { ComposeJson, ProjectContext } from './project-context.ts';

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
  const decrypted = context.decrypted?.find((file) => file.path === path.replaceAll('$$', '$'));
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
  // The digest equals that of the separate parts, of which a large folder has too many for one call.
  return under.length === 0 ? null : digestParts(under.join('\0'));
}

/**
 * Returns the inline content that Compose copies into a new container. It may be secret, so digest it only with the
 * salt.
 */
export function getInjectedContent(context: ProjectContext, definition: ComposeJson): readonly (string | null)[] {
  const { content = null, environment = null } = definition;
  if (environment === null) return [content, null];
  const isSet = Object.hasOwn(context.environment, environment);
  return [content, environment, isSet ? (context.environment[environment] ?? null) : null];
}

export function listMountedContent(context: ProjectContext, model: ComposeJson, name: string): MountedContent[] {
  const service = model.services[name];
  const onChange = context.extensions[name]?.onFileChange ?? { kind: 'recreate' };
  const mounts: MountedContent[] = [];
  for (const volume of service.volumes ?? []) {
    if (volume.type !== 'bind') continue;
    const digest = digestContent(context, volume.source);
    if (digest) mounts.push({ kind: 'bind', source: volume.source, target: volume.target, digest, onChange });
  }
  for (const kind of ['config', 'secret'] as const) {
    for (const use of service[`${kind}s`] ?? []) {
      const definition = model[`${kind}s`]?.[use.source];
      if (!definition || definition.external) continue;
      const target = use.target ?? (kind === 'config' ? `/${use.source}` : `/run/secrets/${use.source}`);
      const digest = definition.file
        ? digestContent(context, definition.file)
        : digestParts(context.salt, JSON.stringify(getInjectedContent(context, definition)));
      // Content that Compose injects at creation cannot be refreshed in place, regardless of onFileChange.
      const injected = !definition.file;
      if (digest)
        mounts.push({
          kind,
          source: definition.file ?? use.source,
          target,
          digest,
          onChange: injected ? { kind: 'recreate' } : onChange,
        });
    }
  }
  return mounts;
}

export function digestBuild(context: ProjectContext, service: ComposeJson): DesiredService['build'] {
  const build = service.build;
  if (!build) return null;
  const content = digestContent(context, build.context) ?? '';
  const extra = Object.values(build.additional_contexts ?? {}).map(
    (path) => digestContent(context, String(path)) ?? '',
  );
  const { labels: _labels, ...inputs } = build;
  return { context: build.context, digest: digestParts(content, ...extra, JSON.stringify(inputs)) };
}
