// Lists the volumes and mounted project folders that hold a stack's data, and checks the backup globs against them.

import { isAbsolute, join, relative } from 'node:path';
import { declaredMounts } from '../../core/render/mount-targets.ts';
import { backupOf as readBackup } from '../../core/render/render.ts';
import { backupMistakes, effectiveSettings, fixesVolumes } from '../../core/spec/backup.ts';
import { globOf, type Holder, type IdleGlob, idleGlobs } from '../../core/spec/backup-selection.ts';
import type { Diagnostic, Place } from '../../core/spec/diagnostic.ts';
import { parseDocument } from '../../core/spec/document.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { didYouMean, listed } from '../../core/spec/suggest.ts';
import type { Desired } from '../../core/state/desired.ts';
import { type FleetAt, SPEC_BYTES } from '../fleet-at.ts';
import type { House } from '../house.ts';
import { projectDirOf, treeDirOf } from '../resolve/paths.ts';
import type { Resolved } from '../resolve.ts';
import { decryptedDirOf } from '../sops/plaintext.ts';
import { originalFolder } from './generations.ts';

export interface MountedFolder {
  readonly holder: Extract<Holder, { readonly kind: 'bind' }>;
  /**
   * The mounted path relative to the stack's tree. Unlike the name that globs match, it includes the generation prefix.
   */
  readonly path: string;
  readonly services: readonly string[];
  /** True if the mount is a single file tracked in git. */
  readonly isOfGit: boolean;
  /** Set if `path` is below this overlay directory instead of the tree. */
  readonly overlay?: string;
}

export const anonymousWords = (service: string, target: string): string =>
  `the anonymous volume at ${target} of ${service}`;

/** `text` is the Compose model. The result also describes the mounts that cannot be backed up. */
export function mountsOf(
  stateDir: string,
  stack: LoadedStack,
  text: string,
  overlay?: Desired['overlay'],
): { readonly folders: readonly MountedFolder[]; readonly elsewhere: readonly string[] } {
  const tree = treeDirOf(stateDir, stack.name);
  const unsupported: string[] = [];
  const users = new Map<string, string[]>();
  for (const { service, type, source, target } of declaredMounts(text)) {
    if (type === 'volume' && source === '') unsupported.push(anonymousWords(service, target));
    if (type !== 'bind' || source.startsWith(`${decryptedDirOf(stateDir, stack.name)}/`)) continue;
    const inOverlay = overlay?.paths.find((used) => join(overlay.directory, used) === source);
    const path = inOverlay ?? relative(tree, source);
    if (inOverlay === undefined && (path === '' || path.startsWith('..') || isAbsolute(path)))
      unsupported.push(`${source}, mounted by ${service}, is outside the project`);
    else users.set(path, [...(users.get(path) ?? []), service]);
  }
  const folder = projectDirOf(stateDir, stack);
  const folders = [...users].map(([path, services]): MountedFolder => {
    const name = originalFolder(path);
    return {
      holder: { kind: 'bind', name, written: relative(folder, `${tree}/${name}`) },
      path,
      services,
      ...(overlay?.paths.includes(path) ? { overlay: overlay.directory } : {}),
      isOfGit: stack.files.some((file) => file.path === path),
    };
  });
  return { folders, elsewhere: unsupported };
}

export const holdersOf = ({ volumes }: Desired, folders: readonly MountedFolder[]): readonly Holder[] => [
  ...volumes.map(({ key }) => ({ kind: 'volume' as const, name: key })),
  ...folders.map(({ holder }) => holder),
];

const formatSettingKey = ({ path }: IdleGlob): string =>
  path[0] === 'volumes' ? path.slice(0, 2).join('.') : String(path[0]);
export const idleWords = (unmatched: IdleGlob): string =>
  `\`${unmatched.glob}\` in \`${formatSettingKey(unmatched)}\` matches no volume or mounted folder`;

/** Validates the backup globs of a resolved stack and its app. These diagnostics block neither deploys nor restores. */
export async function globMistakes(
  { source, settings }: Pick<House, 'source' | 'settings'>,
  stack: LoadedStack,
  snapshot: FleetAt,
  resolved: Resolved,
): Promise<readonly Diagnostic[]> {
  const appBackup = stack.layout.kind === 'app' ? readBackup(stack.layout.app) : null;
  const stackBackup = stack.backup;
  if (!appBackup && !stackBackup) return [];
  const { folders } = mountsOf(settings.stateDir, stack, await resolved.shown(), resolved.desired.overlay);
  const locations = holdersOf(resolved.desired, folders);
  const names = [...new Set(locations.map(globOf))].sort();
  const toDiagnostic = (unmatched: IdleGlob, place: Place): Diagnostic => ({
    severity: 'error',
    code: 'SPEC_INVALID',
    summary: idleWords(unmatched),
    detail:
      names.length === 0
        ? 'the stack has no volumes or mounted folders'
        : `expected one of ${listed(names)}, or a glob that matches one`,
    ...didYouMean(unmatched.glob, names),
    place,
    stack: stack.name,
  });
  const entry = stackBackup && snapshot.listing.entries.find(({ path }) => path === stack.place.file);
  const text = entry ? Buffer.from(await source.blob(entry.oid, SPEC_BYTES)).toString('utf8') : '';
  const { parsed } = parseDocument(stack.place.file, text);
  const locate = (path: IdleGlob['path'], part?: 'key' | 'value'): Place =>
    (stackBackup && String(path[0]) in stackBackup
      ? parsed?.place(['backup', ...path], part)
      : appBackup?.place(path, part)) ?? stack.place;
  const services = resolved.desired.services.map(({ name }) => name);
  const fixedVolumesError: Diagnostic = {
    severity: 'error',
    code: 'SPEC_INVALID',
    summary: '`backup.volumes` is not supported here: the app is restored from dumps and selects its own volumes',
    help: 'remove `backup.volumes`; use `backup.exclude` to skip paths',
    place: locate(['volumes'], 'key'),
    stack: stack.name,
  };
  return [
    ...(stackBackup?.volumes && fixesVolumes(appBackup?.value ?? null) ? [fixedVolumesError] : []),
    ...idleGlobs(effectiveSettings(appBackup?.value ?? null, stackBackup), locations).map((unmatched) =>
      toDiagnostic(unmatched, locate(unmatched.path, unmatched.path[0] === 'exclude' ? 'key' : 'value')),
    ),
    ...backupMistakes(stackBackup ?? {}, { jobs: null, services }, locate).map((diagnostic) => ({
      ...diagnostic,
      stack: stack.name,
    })),
  ];
}
