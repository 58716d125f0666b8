// What a restore must remember of the live data, so that it can archive that data again after the switch.
import type { PayloadRecord } from '../../core/archive/payload.ts';
import type { PayloadSource } from '../../ports/payloads.ts';

export interface SafetySource {
  /** The fields of the payload record that say where the data belongs. */
  readonly identity: Pick<PayloadRecord, 'kind' | 'name' | 'file' | 'anonymous' | 'undeclared' | 'exclude'>;
  /** Where the data was before the switch. */
  readonly source: PayloadSource;
  /** The volume name or the path that the containers mounted, as the manifest's `mounts` name it. */
  readonly mounted: string;
  /**
   * The globs of the paths that are not read. Unlike `identity.exclude`, they include the host's env and secret files,
   * which are archived separately and encrypted.
   */
  readonly unread: readonly string[];
  readonly isForRestic: boolean;
  /** Whether git has files in it, which the deploy of the restored version may change. */
  readonly hasTrackedFiles: boolean;
}
