// Finds the data that an archive leaves out without having been told to. Such an archive is partial.
import type { Attempt } from '../state/applied.ts';
import { hasFullFirstBoot } from './archived-volumes.ts';
import { listUncoveredMounts, SYSTEM_PATHS } from './coverage.ts';
import type { Manifest } from './manifest.ts';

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

/** Returns one description for each omission. */
export function describeUncoveredData(manifest: Pick<Manifest, 'mounts' | 'notCaptured'>): readonly string[] {
  if (manifest.mounts) return [...new Set(listUncoveredMounts(manifest).map(({ detail }) => detail))];
  return manifest.notCaptured.filter((omission) =>
    LEGACY_OMISSIONS.some((pattern) => {
      const match = pattern.exec(omission);
      return match !== null && !SYSTEM_PATHS.test(match.groups?.['path'] ?? '');
    }),
  );
}

/** Whether the archive holds any table or file content. The tar of an empty volume has one entry, its root. */
export const holdsData = ({ payloads, databases }: Pick<Manifest, 'payloads' | 'databases'>): boolean =>
  databases?.some(({ tables }) => tables.length > 0) ||
  payloads.some(({ contentBytes, entries }) => (contentBytes === undefined ? entries.count > 1 : contentBytes > 0));

/**
 * Lists the mounts that the archive lacks and says whether it is empty, or returns undefined if it has no such gap.
 * Mounts are named by their path in the container, because a host path may come from a private variable.
 */
export function findBackupGaps(manifest: Manifest): Attempt['backupGaps'] {
  const list = (wanted: string): readonly string[] =>
    (manifest.mounts ?? []).flatMap(({ service, target, status }) =>
      status === wanted ? `${target} of ${service}` : [],
    );
  // An app's restore jobs rebuild its excluded volumes from their dumps.
  const gaps = {
    uncovered: list('uncovered'),
    excluded: hasFullFirstBoot(manifest) ? [] : list('excluded'),
    isEmpty: !holdsData(manifest),
  };
  return gaps.isEmpty || gaps.uncovered.length + gaps.excluded.length > 0 ? gaps : undefined;
}

/**
 * Returns `{ partial: true }` for an archive that lacks data, and `{}` for a complete one, to be spread into a result.
 */
export const markPartial = (manifest: Pick<Manifest, 'mounts' | 'notCaptured'>): { readonly partial?: true } =>
  describeUncoveredData(manifest).length > 0 ? { partial: true } : {};

/** Describes the data that something could write to while the backup read it. */
export const describeLiveData = ({ payloads }: Pick<Manifest, 'payloads'>): readonly string[] =>
  payloads.flatMap(({ kind, name, live }) =>
    live
      ? `${kind} ${name} may hold files from different moments, because ${live.services.join(', ')} kept running`
      : [],
  );

/** Describes the data whose writers did not stop cleanly. */
export const describeKilledWriters = ({ payloads }: Pick<Manifest, 'payloads'>): readonly string[] =>
  payloads.flatMap(({ kind, name, killed }) =>
    killed
      ? `${kind} ${name} is as after a crash, because ${killed.join(', ')} did not stop cleanly and ${killed.length === 1 ? 'was' : 'were'} killed`
      : [],
  );
