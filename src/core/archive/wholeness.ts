// Decides whether an archive is whole. It is not if it lacks data that nobody has excluded, or if files changed while
// they were read and nobody has accepted that. Listings and results call such an archive partial.
import { isExpendablePlace } from '../storage/expendable.ts';
import { listUncoveredMounts, type MountCoverage, SYSTEM_PATHS } from './coverage.ts';
import type { Manifest } from './manifest.ts';

export type JudgedArchive = Pick<Manifest, 'mounts' | 'notCaptured' | 'payloads' | 'quiesced'> &
  Partial<Pick<Manifest, 'images'>>;

export interface ArchiveGap {
  /**
   * `uncovered` data is not in the archive, and neither is an `unmounted` database. `changed` data has files from
   * different moments. For `vanished` data, the archive has only the storage that took its place.
   */
  readonly kind: 'uncovered' | 'unmounted' | 'changed' | 'vanished';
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
/** The stored reason of data that lies in a container itself. Its `target` is the path there. */
export const IN_CONTAINER = 'in-container';

const KINDS_BY_REASON = new Map<string, ArchiveGap['kind']>([
  [VANISHED, 'vanished'],
  [IN_CONTAINER, 'unmounted'],
]);

/** The reasons of the uncovered mounts that no setting asks for. A cache or a log among those is no gap. */
const UNASKED = ['not-included', 'node-unknown', 'replicated', 'ends-with-task'];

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

/** Returns the marks of a group archive, given those of its members. */
export const mergeMarks = (members: readonly WholenessMarks[]): WholenessMarks => ({
  ...(members.some(({ partial }) => partial) && { partial: true }),
  ...(members.some(({ vanished }) => vanished) && { vanished: true }),
});

/** Whether `latest`, a recovery, a drill or a rehearsal may choose the archive. A partial one is better than none. */
export const isChoosable = ({ purpose, vanished }: { readonly purpose?: string; readonly vanished?: true }): boolean =>
  purpose !== 'safety' && !vanished;

export const formatGap = ({ detail, help }: ArchiveGap): string => (help ? `${detail}: ${help}` : detail);

/** Returns the part of a container's name that stays when Compose or Swarm replaces the container. */
export const toWriterName = (container: string): string =>
  container.replace(/^[0-9a-f]{12}_/, '').replace(/[-_](?:\d+|run[-_][0-9a-f]+)$|\.(?:\d+|\w{25})\.\w{25}$/, '');

/** Lists the uncovered mounts that hold data. */
export function listMissedMounts({ mounts = [], images = [] }: JudgedArchive): readonly MountCoverage[] {
  const isData = ({ service, source, target, reason }: MountCoverage): boolean => {
    const image = images.find((entry) => entry.service === service)?.reference ?? '';
    const uses = [{ service, image, target, isWritable: true }];
    return !UNASKED.includes(reason) || !isExpendablePlace({ name: source, uses });
  };
  return listUncoveredMounts({ mounts }).filter(isData);
}

function listOmissions(manifest: JudgedArchive): readonly ArchiveGap[] {
  const { mounts, notCaptured } = manifest;
  if (!mounts) return notCaptured.filter(isLegacyOmission).map((detail) => ({ kind: 'uncovered', detail }));
  const missed = listMissedMounts(manifest);
  const byDetail = new Map(missed.map((mount) => [mount.detail, mount]));
  return [...byDetail.values()].map(({ reason, detail, help }) => ({
    kind: KINDS_BY_REASON.get(reason) ?? 'uncovered',
    detail,
    ...(help !== undefined && { help }),
  }));
}

const isLegacyOmission = (omission: string): boolean =>
  LEGACY_OMISSIONS.some((pattern) => {
    const match = pattern.exec(omission);
    return match !== null && !SYSTEM_PATHS.test(match.groups?.['path'] ?? '');
  });

/** `quiesced` has the mode `none` for each writer that the settings let run, in the stack or outside it. */
function listUnacceptedChanges({ payloads, quiesced }: JudgedArchive): readonly ArchiveGap[] {
  const isAccepted = (writer: string): boolean =>
    quiesced.some(({ service, how }) => service === writer && how === 'none');
  const torn = payloads.flatMap(({ kind, name, live }) => {
    const writers = live?.changedFiles ? live.services.filter((writer) => !isAccepted(writer)) : [];
    return writers.length > 0 ? { data: `${kind} ${name}`, writers } : [];
  });
  const names = new Set(torn.flatMap(({ writers }) => writers.map(toWriterName)));
  return torn.map(({ data, writers }) => ({
    kind: 'changed',
    detail: `${data} changed while it was read, because ${writers.join(', ')} kept running`,
    help: `to accept files from different moments for good, add \`acceptWriters: [${[...names].join(', ')}]\` to \`backup\` in stack.yaml`,
  }));
}
