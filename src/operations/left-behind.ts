// Left behind: data that a deploy would take from a service without destroying it, because the service would look for it in another place,
// or with another password. Reads only: moving data is for a person.

import { join, relative, resolve } from 'node:path';
import { projectContainers } from '../core/diff/containers.ts';
import { asFault, Fault } from '../core/fault.ts';
import { listMountSources } from '../core/render/mount-sources.ts';
import { generationOf } from './archive/generations.ts';
import type { House } from './house.ts';
import { checkAdoption } from './overlay/adoption.ts';
import { findLocalData, listWrittenFiles } from './overlay/local-data.ts';
import { treeDirOf } from './resolve.ts';
import type { Judged } from './survey.ts';

const LEFT_SHOWN = 5;

const shown = (left: readonly string[]): string => `${left.join(', ')}${left.length < LEFT_SHOWN ? '' : ' and more'}`;

const isBelow = (path: string, folder: string): boolean => `${path}/`.startsWith(`${folder}/`);

/** Why the stack may not be deployed as it is judged; null when nothing would be left. Never throws: what cannot be looked at refuses too. */
export async function leftBehind(house: House, judged: Judged): Promise<Fault | null> {
  // What comes from an archive brings its data and its secrets along.
  if (judged.diff.changes.length === 0 || house.source.variant?.(judged.at.revision.commit)) return null;
  try {
    return (
      ofLostSecrets(house, judged) ??
      (await ofMovedFolder(house, judged)) ??
      (await checkMovedOverlayData(house, judged)) ??
      (await checkAdoption(house, judged))
    );
  } catch (error) {
    return asFault(error, 'FILES_FAILED');
  }
}

/** A database keeps the password that it was made with, and its container may hold the last copy of that. */
function ofLostSecrets({ store }: House, { name, applied, attempt, resolved, index }: Judged): Fault | null {
  const { desired, unminted } = resolved;
  if (applied || attempt || unminted.length === 0) return null;
  const [older] = [
    ...projectContainers(index, desired.project).map((one) => `container ${one.name}`),
    ...desired.volumes
      .filter((one) => index.volumes.get(one.name)?.project === desired.project)
      // Left by an uninstall that is on record: its secrets stayed in the vault, so these are new ones.
      .filter((one) => store.value(`orphaned/${one.name}`) === undefined)
      .map((one) => `volume ${one.name}`),
  ];
  if (older === undefined) return null;
  const keys = unminted.map(({ key, scopes }) => `${key} of ${scopes[0] ?? 'fleet'}`);
  return new Fault(
    'VAULT_SECRET_LOST',
    `the ${older} is there already, but the vault does not hold ${keys.join(', ')}: a new value would not fit the data of ${name}`,
    { data: { stack: name, keys } },
  );
}

/** A folder that moved in git has another place here: what the service wrote beside the files of git does not come along by itself. */
async function ofMovedFolder(
  { files, settings, store }: House,
  { name, applied, resolved }: Judged,
): Promise<Fault | null> {
  const directory = treeDirOf(settings.stateDir, name);
  const [from, to] = [applied?.desired.projectDir ?? '', resolved.desired.projectDir];
  if (from === to || !isBelow(from, directory)) return null;
  const restored = Object.entries(generationOf(store, name)?.folders ?? {})
    .filter(([path]) => `${directory}/${path}`.startsWith(`${from}/`))
    .map(([, path]) => `${directory}/${path}`);
  for (const folder of [from, ...restored]) {
    const left = await files.others({ directory, written: store.written(name), folder, except: to, most: LEFT_SHOWN });
    if (left.length > 0)
      return new Fault(
        'DATA_LEFT_BEHIND',
        `the folder of ${name} moved, and ${shown(left)} would stay behind in ${folder}: the new place is ${to}`,
        { data: { stack: name, from: folder, to, left } },
      );
  }
  return null;
}

/** When a stack's folder moves in git, its data in the overlay stays at the old path. */
async function checkMovedOverlayData(house: House, { name, applied, resolved }: Judged): Promise<Fault | null> {
  const { desired } = resolved;
  if (!applied?.desired.overlay || applied.desired.projectDir === desired.projectDir) return null;
  const { directory, paths } = applied.desired.overlay;
  const tree = treeDirOf(house.settings.stateDir, name);
  const mounted = new Set(listMountSources(await resolved.shown()).map(({ path }) => resolve(path)));
  for (const path of paths) {
    const from = join(directory, path);
    if (mounted.has(from)) continue;
    const files = listWrittenFiles(house.store, name);
    const left = await findLocalData(house, { location: from, path, files, isWritable: true }, LEFT_SHOWN);
    if (left.length === 0) continue;
    const to = join(
      directory,
      relative(tree, desired.projectDir),
      relative(applied.desired.projectDir, join(tree, path)),
    );
    return new Fault(
      'DATA_LEFT_BEHIND',
      `the folder of ${name} moved, and ${shown(left)} would stay behind in ${from}: the new place is ${to}`,
      { data: { stack: name, from, to, left } },
    );
  }
  return null;
}
