// Keeps what old containers have mounted until a deploy has succeeded. A bind mount is tied to an inode, so a folder
// that is removed stays empty for its containers even when it is created again.

import { listProjectContainers } from '../../core/diff/containers.ts';
import { isStrictlyWithin, isWithin } from '../../core/paths.ts';
import { dirname } from '../../core/spec/repository-path.ts';
import { type Desired, listSources } from '../../core/state/desired.ts';
import { parseLine } from '../../core/state/file-record.ts';
import { listBindSources } from '../../core/state/service-mounts.ts';
import type { Written } from '../../ports/files.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';
import { listStackMounts } from './stack-mounts.ts';
import { listWantedFiles } from './tracked-files.ts';

/** What a deploy keeps in the project folder for the old containers. All paths are relative to that folder. */
export interface Retention {
  /** The records of the files that git has dropped, and that stay because only old containers see them. */
  readonly kept: Written;
  /**
   * Records for the dropped files that are deleted at once, because new containers would see them too. The records stay
   * so that the files' folder is removed later.
   */
  readonly emptied: Written;
  /** The mount sources that stay even when they become empty. */
  readonly folders: readonly string[];
  /** The sources that must make way for another kind of entry. Their containers need to be recreated. */
  readonly lost: readonly string[];
}

const listContentSources = ({ services }: Desired): string[] =>
  services.flatMap(({ mounts }) => mounts.flatMap(listSources));

/**
 * Decides which of the files that git has dropped stay for the old containers. Without `hasOldContainers`, only the
 * revision's own mounts count.
 */
export function planRetention(
  { store, state, settings }: Pick<Dependencies, 'store' | 'state' | 'settings'>,
  evaluated: EvaluatedStack,
  hasOldContainers: boolean,
): Retention {
  const { name, stack, index, applied, resolved } = evaluated;
  const written = store.written(name);
  const wanted = new Set(listWantedFiles(state, stack).map(({ path }) => path));
  const obsolete = Object.keys(written).filter((path) => !wanted.has(path));
  if (obsolete.length === 0) return { kept: {}, emptied: {}, folders: [], lost: [] };

  const directory = getTreeDir(settings.stateDir, name);
  const inTree = (sources: readonly string[]): string[] => [
    ...new Set(sources.flatMap((source) => pathWithin(directory, source) ?? [])),
  ];
  const declared = listStackMounts(evaluated).flatMap(listBindSources);
  const current = inTree([...declared, ...listContentSources(resolved.desired)]);
  const containers = listProjectContainers(index, resolved.desired.project);
  // The engine reports a link as the source, and only the applied record knows where it led.
  const old = hasOldContainers
    ? inTree([
        ...containers.flatMap(({ mounts }) => mounts.map(({ source }) => source)),
        ...(applied ? listContentSources(applied.desired) : []),
      ])
    : [];

  const hasFileAtOrAbove = (path: string): boolean =>
    path !== '' && (wanted.has(path) || hasFileAtOrAbove(dirname(path)));
  const wantedFolders = new Set([...wanted].flatMap(listParents));
  const isObstacle = (path: string): boolean => hasFileAtOrAbove(path) || wantedFolders.has(path);
  const isLost = (source: string): boolean =>
    obsolete.some((path) =>
      path === source
        ? isObstacle(path) && parseLine(written[path] ?? '').mode !== '120000'
        : isStrictlyWithin(path, source) && hasFileAtOrAbove(source),
    );

  const leaving = old.filter((source) => !current.includes(source));
  const kept: Record<string, string> = {};
  const emptied: Record<string, string> = {};
  for (const path of obsolete) {
    if (isObstacle(path) || !leaving.some((source) => isWithin(path, source))) continue;
    const line = written[path] ?? '';
    const { mode, oid } = parseLine(line);
    if (current.some((source) => isWithin(path, source))) emptied[path] = `${mode} ${oid} ?`;
    else kept[path] = line;
  }
  const folders = [...current, ...leaving].filter((source) => !hasFileAtOrAbove(source));
  return { kept, emptied, folders, lost: old.filter(isLost) };
}

function listParents(path: string): string[] {
  const parent = dirname(path);
  return parent === '' ? [] : [parent, ...listParents(parent)];
}
