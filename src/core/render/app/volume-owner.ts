// Parses volume ownership, `src:tgt:mode:perm:uid:gid`. Compose gets the first three parts; Windlass applies the rest.
import type { VolumeOwner } from '../../state/desired.ts';

type YamlMap = Record<string, unknown>;

export interface VolumeOwnerError {
  readonly summary: string;
  readonly detail: string;
}

export interface ExtractedOwners {
  /** The mounts without ownership settings, to pass to Compose. */
  readonly volumes: readonly unknown[];
  readonly owners: readonly VolumeOwner[];
  readonly errors: readonly VolumeOwnerError[];
}

const MAX_ID = 4_294_967_294;

const isPath = (source: string): boolean => /^(?:\.|\/|~)/.test(source);

/** Pads `mode` to four octal digits, so that equal modes compare equal. */
const createOwner = (volume: string, mode: string, uid: number, gid: number): VolumeOwner => ({
  volume,
  mode: mode.padStart(4, '0'),
  uid,
  gid,
});

function checkOwner(text: string, uid: unknown, gid: unknown, mode: unknown): VolumeOwnerError | null {
  const isId = (id: unknown) => Number.isSafeInteger(id) && Number(id) >= 0 && Number(id) <= MAX_ID;
  if (typeof mode === 'string' && /^[0-7]{3,4}$/.test(mode) && isId(uid) && isId(gid)) return null;
  return {
    summary: `invalid owner for volume ${JSON.stringify(text)}`,
    detail: 'expected three or four octal digits, a user id and a group id, such as data:/data:rw:0700:26:26',
  };
}

/** Separates the ownership settings from the `volumes` of a service. */
export function extractVolumeOwners(service: string, volumes: readonly unknown[]): ExtractedOwners {
  const kept: unknown[] = [];
  const owners: VolumeOwner[] = [];
  const errors: VolumeOwnerError[] = [];
  for (const volume of volumes) {
    if (typeof volume === 'string') {
      const parts = volume.split(':');
      if (parts.length <= 3) {
        kept.push(volume);
        continue;
      }
      const [source = '', target = '', access = '', mode = '', uid = '', gid = ''] = parts;
      const number = (text: string) => (/^\d{1,10}$/.test(text) ? Number(text) : Number.NaN);
      const error =
        parts.length === 6
          ? checkOwner(volume, number(uid), number(gid), mode)
          : {
              summary: `invalid volume ${JSON.stringify(volume)} in service \`${service}\``,
              detail: 'expected SOURCE:TARGET, optionally followed by :MODE or :MODE:PERM:UID:GID',
            };
      if (error) errors.push(error);
      else if (isPath(source)) errors.push(notNamedVolumeError(volume));
      else owners.push(createOwner(source, mode, Number(uid), Number(gid)));
      kept.push([source, target, access].join(':'));
      continue;
    }
    const longSyntax = volume as YamlMap;
    if (typeof volume !== 'object' || volume === null || longSyntax['x-windlass-owner'] === undefined) {
      kept.push(volume);
      continue;
    }
    const { 'x-windlass-owner': owner, ...rest } = longSyntax;
    kept.push(rest);
    const { mode, uid, gid } = (typeof owner === 'object' && owner !== null ? owner : {}) as YamlMap;
    const text = String(longSyntax.source ?? longSyntax.target ?? '');
    const error = checkOwner(text, uid, gid, mode);
    if (error) errors.push({ ...error, detail: 'expected `x-windlass-owner: { mode: "0700", uid: 26, gid: 26 }`' });
    else if (longSyntax.type !== 'volume' || typeof longSyntax.source !== 'string')
      errors.push(notNamedVolumeError(text));
    else owners.push(createOwner(longSyntax.source, String(mode), Number(uid), Number(gid)));
  }
  return { volumes: kept, owners, errors };
}

const notNamedVolumeError = (text: string): VolumeOwnerError => ({
  summary: `the volume ${JSON.stringify(text)} cannot have an owner`,
  detail: 'expected a named volume: Windlass does not change the owner of a bind mount',
});

/** Merges the owners from all services into one per volume. Conflicting owners are an error. */
export function mergeOwners(all: readonly VolumeOwner[]): {
  readonly owners: readonly VolumeOwner[];
  readonly errors: readonly VolumeOwnerError[];
} {
  const byVolume = new Map<string, VolumeOwner>();
  const errors: VolumeOwnerError[] = [];
  for (const owner of all) {
    const other = byVolume.get(owner.volume);
    if (!other) byVolume.set(owner.volume, owner);
    else if (other.mode !== owner.mode || other.uid !== owner.uid || other.gid !== owner.gid)
      errors.push({
        summary: `the volume \`${owner.volume}\` has two owners`,
        detail: `${other.mode}:${other.uid}:${other.gid} and ${owner.mode}:${owner.uid}:${owner.gid}`,
      });
  }
  return { owners: [...byVolume.values()], errors };
}
