// A volume, folder or file that a stack mounts, with the decision whether a backup reads it.
import type { MountCoverage, Verdict } from '../../../core/archive/coverage.ts';
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import { type BackupDataSource, formatSourceGlob } from '../../../core/spec/backup-selection.ts';
import type { BackupConfig } from '../../../core/spec/kinds/backup.ts';
import type { PayloadSource } from '../../../ports/payloads.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { HookSubject } from '../../hooks/load-revision.ts';
import type { LiveMount } from './live-mounts.ts';

export interface CaptureInput {
  readonly deps: Dependencies;
  readonly subject: HookSubject;
  readonly settings: BackupConfig;
  /** The stack's `volumes.exclude`. A cold backup ignores it, except for data that the stack does not own. */
  readonly optOuts: readonly string[];
  readonly mounts: readonly LiveMount[];
  /**
   * Set if missing data is skipped instead of failing the backup. It must not block the restore that brings it back,
   * and a failed first deploy may not have created it.
   */
  readonly skipsMissing: boolean;
  /** False for a volume name or path that the safety archive of a partial restore leaves out. */
  readonly isChosen: (source: string) => boolean;
  readonly signal: AbortSignal;
}

/** Something that a backup reads into one payload. */
export interface BackupSource {
  readonly location: BackupDataSource;
  /** The fields of the payload record that say where the data belongs. */
  readonly identity: Pick<PayloadRecord, 'kind' | 'name' | 'file' | 'anonymous' | 'undeclared' | 'exclude' | 'rebuilt'>;
  readonly source: PayloadSource;
  /** The globs of the paths to leave out, relative to the source's root. */
  readonly exclude: readonly string[];
  /** The services that can write to the data or to a part of it. */
  readonly services: readonly string[];
}

/** Whether a backup's scan has shown that no name in the source matches one of the globs. */
export type LacksNames = (source: PayloadSource, globs: readonly string[]) => boolean;

export interface DataLocation {
  readonly type: MountCoverage['type'];
  /** The name that the globs of the backup settings match. */
  readonly location: BackupDataSource;
  /** The volume's name on the engine, or the absolute path that is mounted. */
  readonly source: string;
  readonly mounts: readonly LiveMount[];
  /** Whether the backup covers this location, and why. It is null for a mount that holds no data, such as a socket. */
  readonly verdict: Verdict | null;
  readonly capture?: BackupSource;
  /** The change that would get uncovered data into the archive. */
  readonly inclusion?: string;
}

export const CAPTURED: Verdict = { status: 'captured', reason: 'archived', detail: 'in the archive' };

export const excluded = (reason: string, detail: string): Verdict => ({ status: 'excluded', reason, detail });

export const unchosen = (location: BackupDataSource): Verdict =>
  excluded('stays', `the restore does not replace ${formatSourceGlob(location)}`);

/**
 * Builds the verdict for data that the backup misses. Its help tells the user to include the data, as `inclusion`
 * describes, or to exclude it on purpose.
 */
export const leaveUncovered = (
  location: BackupDataSource,
  reason: string,
  detail: string,
  inclusion: string,
): Pick<DataLocation, 'verdict' | 'inclusion'> => {
  const name = location.kind === 'anonymous' ? `"${location.name}"` : formatSourceGlob(location);
  const help = `${inclusion}, or add ${name} to \`backup.volumes.exclude\``;
  return { verdict: { status: 'uncovered', reason, detail, help }, inclusion };
};

export const escapeTarGlob = (path: string): string => path.replace(/[\\*?[\]]/g, '\\$&');
