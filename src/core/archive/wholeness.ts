// Decides whether an archive is whole. It is not if it lacks data that nobody has excluded, or if files changed while
// they were read and nobody has accepted that. Listings and results call such an archive partial.
import { listUncoveredMounts, SYSTEM_PATHS } from './coverage.ts';
import type { Manifest } from './manifest.ts';

export type JudgedArchive = Pick<Manifest, 'mounts' | 'notCaptured' | 'payloads' | 'quiesced'>;

export interface ArchiveGap {
  /**
   * `uncovered` data is not in the archive. `changed` data has files from different moments. For `vanished` data, the
   * archive has only the storage that took its place.
   */
  readonly kind: 'uncovered' | 'changed' | 'vanished';
  readonly detail: string;
  /** What makes the next archive whole. An archive before version 4 does not say. */
  readonly help?: string;
}

/** What a listing or a result says of an archive's gaps. Neither field is set for a whole archive. */
export interface WholenessMarks {
  readonly partial?: true;
  /** Set beside `partial` if the archive was taken while data had vanished. Only its ID selects such an archive. */
  readonly vanished?: true;
}

/** The stored reason of an uncovered mount whose data was certainly lost when the backup ran. */
export const VANISHED = 'vanished';

/**
 * Before version 4, a manifest named the data that it leaves out only in these sentences, which are therefore part of
 * the stored format. They do not say whether a mount was writable, so a read-only host folder counts too.
 */
const LEGACY_OMISSIONS = [
  /^volume \S+ is external$/,
  /^the anonymous volume at /,
  /^(?<path>\/.*) of \S+ lies outside of the project$/,
  /^(?<path>\/.*), mounted by \S+, is outside the project$/,
  /^changes that a service made to the mounted file /,
  /^\/.* is (?:the whole overlay|outside the overlay|mounted through a committed link|a single mounted file|shared with .*)$/,
];

/** Lists what keeps the archive from being whole, whichever release wrote it. The list is empty for a whole archive. */
export const listArchiveGaps = (manifest: JudgedArchive): readonly ArchiveGap[] => [
  ...listOmissions(manifest),
  ...listUnacceptedChanges(manifest),
];

/** Returns the marks of an archive, to be spread into a listing's entry or a result. */
export function markPartial(manifest: JudgedArchive): WholenessMarks {
  const gaps = listArchiveGaps(manifest);
  if (gaps.some(({ kind }) => kind === 'vanished')) return { partial: true, vanished: true };
  return gaps.length > 0 ? { partial: true } : {};
}

function listOmissions({ mounts, notCaptured }: JudgedArchive): readonly ArchiveGap[] {
  if (!mounts) return notCaptured.filter(isLegacyOmission).map((detail) => ({ kind: 'uncovered', detail }));
  const byDetail = new Map(listUncoveredMounts({ mounts }).map((mount) => [mount.detail, mount]));
  return [...byDetail.values()].map(({ reason, detail, help }) => ({
    kind: reason === VANISHED ? 'vanished' : 'uncovered',
    detail,
    ...(help !== undefined && { help }),
  }));
}

const isLegacyOmission = (omission: string): boolean =>
  LEGACY_OMISSIONS.some((pattern) => {
    const match = pattern.exec(omission);
    return match !== null && !SYSTEM_PATHS.test(match.groups?.['path'] ?? '');
  });

/** `quiesced` lists the stack's own services, which keep running only if its settings say so. */
function listUnacceptedChanges({ payloads, quiesced }: JudgedArchive): readonly ArchiveGap[] {
  return payloads.flatMap(({ kind, name, live }) => {
    const writers = live?.services.filter((writer) => quiesced.every(({ service }) => service !== writer)) ?? [];
    if (!live?.changedFiles || writers.length === 0) return [];
    const detail = `${kind} ${name} has files from different moments, because ${writers.join(', ')} wrote there during the backup`;
    return { kind: 'changed', detail };
  });
}
