// Decides whether a restored stack starts once, or twice: first to rebuild data such as a database from a dump, and
// then again for a clean start.
import type { Backup } from './kinds/backup.ts';

export const BOOTS = ['single', 'double'] as const;
export type BootKind = (typeof BOOTS)[number];

export interface Boot {
  readonly kind: BootKind;
  /** The reason that plans print. It is stored in the manifest and hashed into restore digests. */
  readonly why: string;
}

interface BootFacts {
  readonly backup: Backup | null;
  /** Whether the stack has a `pre_restore` hook, which may rebuild data. */
  readonly hasRestoreHook: boolean;
  /** Whether the archive has a dump of `databases`, or `restore` jobs of the stack itself. */
  readonly hasReplay?: boolean;
}

/**  A database rebuilt from a dump needs a second, clean boot, so unclear cases boot twice. */
export function chooseBootMode({ backup, hasRestoreHook, hasReplay }: BootFacts): Boot {
  const singleBoot = backup?.['x-windlass-restore']?.singleBoot;
  if (hasReplay) return { kind: 'double', why: 'its dumps are replayed before the application starts' };
  if (singleBoot === true) return { kind: 'single', why: 'backup.yaml says `singleBoot: true`' };
  if (singleBoot === false) return { kind: 'double', why: 'backup.yaml says `singleBoot: false`' };
  if (backup?.restore?.length)
    return { kind: 'double', why: 'its `restore` jobs rebuild data, which needs a clean boot afterwards' };
  if (hasRestoreHook)
    return { kind: 'double', why: 'a `pre_restore` hook may rebuild data, which needs a clean boot afterwards' };
  if (backup?.dump?.length)
    return { kind: 'double', why: 'it makes dumps without a `restore` job, so what replays them is not known' };
  return { kind: 'single', why: 'its data is files in volumes: no job rebuilds any' };
}
