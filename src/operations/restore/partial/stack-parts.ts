// Lists the parts of a deployed stack, which are its volumes and mounted folders, and finds each one in an archive.

import { relative } from 'node:path';
import { listVolumesToCreate } from '../../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import { archivedHostPath } from '../../../core/archive/sealed-path.ts';
import { isStrictlyWithin, isWithin } from '../../../core/paths.ts';
import { formatSourceGlob } from '../../../core/spec/backup-selection.ts';
import type { DataLocation } from '../../backup/capture/data-location.ts';
import { listWriters } from '../../backup/capture/live-mounts.ts';
import { toTreeName } from '../../overlay/paths.ts';
import { isPathPayload, toTreePath } from '../plan/archived-paths.ts';
import { isExcludedPath, listArchivedGlobs } from '../switch/excluded-paths.ts';

export interface StackPart {
  /** The name that the backup settings use too, such as `uploads`, `./data` or `/srv/photos`. */
  readonly name: string;
  readonly data: DataLocation;
  readonly writers: readonly string[];
  /** For a folder or file, the path that stands for it in the stack's tree. Null for a volume. */
  readonly path: string | null;
  /** Null if the archive cannot bring the part back. */
  readonly archived: ArchivedPart | null;
}

interface ArchivedPart {
  /** Null for a volume that the restore jobs of an app rebuild from other data. */
  readonly payload: PayloadRecord | null;
  /** The part's path in the payload, or '' if the part is all of the payload. */
  readonly inside: string;
  /** The name that a named volume had on the engine. */
  readonly volume?: string;
}

export function listStackParts(locations: readonly DataLocation[], manifest: Manifest): readonly StackPart[] {
  // The encrypted files are the operator's env and secret files, which belong to the deployed version.
  return locations
    .filter(({ verdict }) => verdict !== null && verdict.reason !== 'encrypted')
    .map((data) => {
      const path = findTreePath(data);
      const archived = path === null ? findArchivedVolume(data, manifest) : findArchivedPath(data, path, manifest);
      return {
        name: formatSourceGlob(data.location),
        data,
        writers: listWriters(data.mounts),
        path,
        archived: data.verdict?.status === 'uncovered' ? null : archived,
      };
    });
}

function findTreePath({ location, capture }: DataLocation): string | null {
  if (location.kind === 'volume' || location.kind === 'anonymous') return null;
  if (capture) return toTreePath(capture.identity);
  return location.kind === 'host' ? archivedHostPath(location.name) : toTreeName(location.name);
}

function findArchivedVolume({ location, type, source }: DataLocation, manifest: Manifest): ArchivedPart | null {
  const payload = manifest.payloads.find(({ kind, name }) => kind === location.kind && name === location.name) ?? null;
  if (location.kind === 'anonymous') return payload && { payload, inside: '' };
  const volume = listVolumesToCreate(manifest).find(({ key }) => key === location.name);
  if (!volume || (payload === null && manifest.restoreJobs.length === 0)) return null;
  if (volume.external !== (type === 'external-volume')) return null;
  // A volume that is not the stack's own is restored under its archived name, which must still be the mounted one.
  const keepsArchivedName = volume.external || payload?.undeclared;
  return keepsArchivedName && volume.name !== source ? null : { payload, inside: '', volume: volume.name };
}

function findArchivedPath({ type }: DataLocation, path: string, manifest: Manifest): ArchivedPart | null {
  const payload = manifest.payloads
    .filter((candidate) => isPathPayload(candidate) && isWithin(path, toTreePath(candidate)))
    .toSorted((a, b) => toTreePath(a).length - toTreePath(b).length)
    .at(-1);
  if (!payload || (payload.kind === 'host') !== (type === 'host-path')) return null;
  const inside = relative(toTreePath(payload), path);
  if (inside === '') return { payload, inside };
  const isUnread =
    isExcludedPath(listArchivedGlobs(manifest, payload), inside) ||
    payload.rebuilt?.paths.some((rebuilt) => rebuilt !== inside && isWithin(inside, rebuilt));
  // An archive before version 4 has a payload for each folder that was mounted.
  return isUnread || manifest.version < 4 ? null : { payload, inside };
}

export const liesInside = (inner: StackPart, outer: StackPart): boolean =>
  inner.path !== null && outer.path !== null && isStrictlyWithin(inner.path, outer.path);

export const listNames = (parts: readonly StackPart[]): readonly string[] => parts.map(({ name }) => name);
