// Proposes the settings that make backups and rehearsals cheap: restic, `quiesce: auto` and `bulk`. It fills gaps, and
// changes nothing that is set.
import { formatSourceGlob } from '../spec/backup-selection.ts';
import type { YamlEdit } from '../spec/edit-yaml.ts';
import { type BackupConfig, getQuiesceSettings } from '../spec/kinds/backup.ts';
import type { Place } from './decide-place.ts';

/** The schema's limits on the number of entries in `backup.bulk`, and on the text of each. */
const MAX_BULK_ENTRIES = 100;
const NAMEABLE = /^[^*?\\\u0000-\u001f]{1,200}$/;

/** The backup settings that `protect` proposes, both for the fleet's defaults and for each stack. */
export const listSavingDefaults = (hasRestic: boolean): Pick<BackupConfig, 'quiesce' | 'restic'> => ({
  quiesce: 'auto',
  ...(hasRestic && { restic: ['**'] }),
});

export interface SavingsInput {
  /** What applies to the stack, with the settings of its app and the defaults that it inherits. */
  readonly settings: BackupConfig;
  /** What the edited file sets itself. */
  readonly written: BackupConfig | undefined;
  /** The volumes and folders that the stack's backups include. */
  readonly held: readonly Place[];
  readonly hasRestic: boolean;
}

export function proposeSavings({ settings, written, held, hasRestic }: SavingsInput): readonly YamlEdit[] {
  const { quiesce, restic } = listSavingDefaults(hasRestic);
  const edits: YamlEdit[] = [];
  if (!('*' in getQuiesceSettings(settings)))
    edits.push({ path: ['backup', 'quiesce', ...(written?.quiesce ? ['*'] : [])], value: quiesce });
  if (restic && !settings.restic) edits.push({ path: ['backup', 'restic'], value: restic });
  const bulk = held.flatMap(({ location, bulk, isSecret }) =>
    isSecret ? [] : bulk.map(({ path }) => formatSourceGlob(location) + (path && `/${path}`)),
  );
  const entries = [...new Set(bulk)].filter((entry) => NAMEABLE.test(entry)).sort();
  if (entries.length > 0 && !settings.bulk)
    edits.push({ path: ['backup', 'bulk'], value: entries.slice(0, MAX_BULK_ENTRIES) });
  return edits;
}
