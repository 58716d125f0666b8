// Lists the volumes and mounted project folders that hold a stack's data, and checks the backup globs against them.

import { join, relative } from 'node:path';
import { type ComposeProject, listMounts } from '../../core/compose/project.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import { readAppBackup as readBackup } from '../../core/render/app/render-app.ts';
import {
  type BackupDataSource,
  findUnmatchedGlobs,
  findUnmatchedInclusions,
  formatSourceGlob,
  type UnmatchedGlob,
} from '../../core/spec/backup-selection.ts';
import type { Diagnostic, Place } from '../../core/spec/diagnostic.ts';
import { matchGlob } from '../../core/spec/glob.ts';
import { checkBackupReferences, hasDumpJobs, mergeBackupSettings } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { didYouMean, formatNameList } from '../../core/spec/suggest.ts';
import { parseDocument } from '../../core/spec/yaml.ts';
import type { Desired } from '../../core/state/desired.ts';
import { stripGenerationPrefix } from '../../state/data-generations.ts';
import type { Dependencies } from '../dependencies.ts';
import { leavesRepository } from '../overlay/paths.ts';
import type { Resolved } from '../resolve/resolved.ts';
import { getDecryptedDir } from '../sops/plaintext.ts';
import { type FleetSnapshot, MAX_SPEC_BYTES } from '../source/fleet-reader.ts';
import { getProjectDir, getTreeDir } from '../stack-paths.ts';
import { cleanPath } from './capture/live-mounts.ts';
import { validateDumps } from './validate-dumps.ts';

export interface MountedFolder {
  readonly location: Extract<BackupDataSource, { readonly kind: 'bind' }>;
  /**
   * The mounted path relative to the stack's tree. Unlike the name that globs match, it includes the generation prefix.
   */
  readonly path: string;
}

export const describeAnonymousVolume = (service: string, target: string): string =>
  `the anonymous volume at ${target} of ${service}`;

export function listDataMounts(
  stateDir: string,
  stack: LoadedStack,
  model: ComposeProject,
  { overlay, mountRoots = [] }: Pick<Desired, 'overlay' | 'mountRoots'>,
): { readonly folders: readonly MountedFolder[]; readonly hostPaths: readonly string[] } {
  const tree = getTreeDir(stateDir, stack.name);
  const hostPaths: string[] = [];
  const paths = new Set<string>();
  for (const mount of listMounts(model)) {
    const source = cleanPath(mount.source);
    if (mount.type !== 'bind' || isStrictlyWithin(source, getDecryptedDir(stateDir, stack.name))) continue;
    const inOverlay = overlay?.paths.find((used) => join(overlay.directory, used) === source);
    const shared = mountRoots.find(({ root, path }) => join(root, path) === source);
    const path = inOverlay ?? relative(shared?.root ?? tree, source);
    if (inOverlay === undefined && leavesRepository(path)) hostPaths.push(source);
    else paths.add(path);
  }
  const folder = getProjectDir(stateDir, stack);
  const folders = [...paths].map((path): MountedFolder => {
    const name = stripGenerationPrefix(path);
    return {
      location: { kind: 'bind', name, written: relative(folder, `${tree}/${name}`) },
      path,
    };
  });
  return { folders, hostPaths };
}

const listDataLocations = ({ volumes }: Desired, folders: readonly MountedFolder[]): readonly BackupDataSource[] => [
  ...volumes.map(({ key }) => ({ kind: 'volume' as const, name: key })),
  ...folders.map(({ location: holder }) => holder),
];

const formatSettingKey = ({ path }: UnmatchedGlob): string =>
  path[0] === 'volumes' ? path.slice(0, 2).join('.') : String(path[0]);
export const describeUnmatchedGlob = (unmatched: UnmatchedGlob): string =>
  `\`${unmatched.glob}\` in \`${formatSettingKey(unmatched)}\` matches no volume or mounted folder`;

/** Validates the backup globs of a resolved stack and its app. These diagnostics block neither deploys nor restores. */
export async function validateBackupGlobs(
  { source, settings }: Pick<Dependencies, 'source' | 'settings'>,
  stack: LoadedStack,
  snapshot: FleetSnapshot,
  resolved: Resolved,
): Promise<readonly Diagnostic[]> {
  const appBackup = stack.layout.kind === 'app' ? readBackup(stack.layout.app) : null;
  const stackBackup = stack.backup;
  if (!appBackup && !stackBackup && !stack.databases) return [];
  const { desired } = resolved;
  const model = await resolved.project();
  const { folders, hostPaths } = listDataMounts(settings.stateDir, stack, model, desired);
  const locations = [
    ...listDataLocations(desired, folders),
    ...hostPaths.map((name) => ({ kind: 'host' as const, name })),
  ];
  const merged = mergeBackupSettings(appBackup?.value ?? null, stackBackup);
  // An image may declare anonymous volumes, which only its container shows.
  const mayBeAnonymous = (glob: string): boolean =>
    glob.includes(':/') && desired.services.some(({ name }) => matchGlob(glob.slice(0, glob.indexOf(':/')), name));
  const unmatchedGlobs = [
    ...findUnmatchedGlobs(merged, locations).filter(({ glob }) => !mayBeAnonymous(glob)),
    ...findUnmatchedInclusions(
      merged,
      desired.volumes.filter(({ external }) => external).map(({ key }) => key),
      listMounts(model).map(({ source }) => source),
    ),
  ];
  const names = [...new Set(locations.map(formatSourceGlob))].sort();
  const toDiagnostic = (unmatched: UnmatchedGlob, place: Place): Diagnostic => ({
    severity: 'error',
    code: 'SPEC_INVALID',
    summary: describeUnmatchedGlob(unmatched),
    detail:
      names.length === 0
        ? 'the stack has no volumes or mounted folders'
        : `expected one of ${formatNameList(names)}, or a glob that matches one`,
    ...didYouMean(unmatched.glob, names),
    place,
    stack: stack.name,
  });
  const entry = snapshot.listing.entries.find(({ path }) => path === stack.place.file);
  const text = entry ? Buffer.from(await source.blob(entry.oid, MAX_SPEC_BYTES)).toString('utf8') : '';
  const { parsed } = parseDocument(stack.place.file, text);
  const locate = (path: UnmatchedGlob['path'], part?: 'key' | 'value'): Place =>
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
    ...(stackBackup?.volumes && hasDumpJobs(appBackup?.value ?? null) ? [fixedVolumesError] : []),
    ...unmatchedGlobs.map((unmatched) =>
      toDiagnostic(unmatched, locate(unmatched.path, unmatched.path[0] === 'exclude' ? 'key' : 'value')),
    ),
    ...validateDumps({
      stack,
      settings: merged,
      model,
      locateBind(mount) {
        const alone = { services: { [mount.service]: { volumes: [mount] } } };
        const found = listDataMounts(settings.stateDir, stack, alone, desired);
        return found.folders[0]?.location ?? found.hostPaths.map((name) => ({ kind: 'host' as const, name }))[0];
      },
      findPlace: (path) =>
        (path[0] === 'databases' && stack.databases && parsed?.place(path, 'key')) || locate(path, 'key'),
    }),
    ...checkBackupReferences(stackBackup ?? {}, { jobs: null, services }, locate).map((diagnostic) => ({
      ...diagnostic,
      stack: stack.name,
    })),
  ];
}
