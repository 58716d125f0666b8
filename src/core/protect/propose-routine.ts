// Proposes a stack's schedule, retention, drills and safe updates. It fills gaps, and changes nothing that is set.
import { createHash } from 'node:crypto';
import type { RetentionPolicy } from '../archive/retention.ts';
import { isMap } from '../json.ts';
import type { YamlEdit } from '../spec/edit-yaml.ts';
import type { BackupConfig } from '../spec/kinds/backup.ts';
import type { LoadedStack } from '../spec/loaded.ts';
import type { SharedTime } from './share-schedules.ts';

/**
 * The proposed retention. `last` keeps the backup from before each update, even if there are several updates on one
 * day.
 */
const KEEP = { last: 3, daily: 7, weekly: 4, monthly: 3 } as const;

/**
 * The defaults for stacks that are added later. These times follow those that `proposeRoutine` gives to today's stacks.
 */
export const DEFAULT_ROUTINE = { schedule: '0 5 * * *', keep: KEEP, drill: { schedule: '0 9 * * 0' } } as const;

export const SAFE_UPDATES = 'when-possible';

export interface RoutineInput {
  readonly file: string;
  /** The time of the databases that the stack uses, and of their other clients. */
  readonly sharedTime?: SharedTime | undefined;
  readonly settings: BackupConfig;
  /** The fleet's defaults, if the stack gets them. */
  readonly inherited: BackupConfig | undefined;
  readonly hooks: LoadedStack['hooks'];
  readonly hasArchives: boolean;
  /** Whether the stack or the fleet sets `safeUpdates`, to whatever value. */
  readonly setsSafeUpdates: boolean;
}

export function proposeRoutine(input: RoutineInput): {
  readonly edits: readonly YamlEdit[];
  readonly suggestions: readonly string[];
} {
  const { file, sharedTime, settings: own, inherited, hooks, hasArchives, setsSafeUpdates } = input;
  const settings = { ...inherited, ...own };
  const edits: YamlEdit[] = [];
  const suggestions: string[] = [];
  const { slot, minute, hour } = chooseSlot(file);
  const night = chooseSlot(sharedTime?.file ?? file);
  const schedule = sharedTime?.schedule ?? `${night.minute} ${night.hour} * * *`;
  // The default that `protect` has written is nobody's choice, so a later client leaves it for the time of its database.
  // A stack with a schedule of its own inherits nothing, and therefore gets the other defaults in its file.
  if (inherited?.schedule === DEFAULT_ROUTINE.schedule && sharedTime?.schedule && schedule !== inherited.schedule)
    for (const [key, value] of Object.entries({ ...inherited, schedule }))
      if (!(key in own)) edits.push({ path: ['backup', key], value });
  if (settings.schedule === undefined) {
    if (settings.keep && hasArchives)
      suggestions.push(
        `set \`backup.schedule: ${JSON.stringify(schedule)}\`, which makes \`backup.keep\` remove old archives`,
      );
    else edits.push({ path: ['backup', 'schedule'], value: schedule });
  }
  if (!settings.keep) {
    const counts = Object.entries(KEEP).map((entry) => entry.join(': '));
    if (hasArchives || settings.schedule !== undefined)
      suggestions.push(`set \`backup.keep: { ${counts.join(', ')} }\`; without it, all archives are kept`);
    else edits.push({ path: ['backup', 'keep'], value: KEEP });
  }
  // A drill fails at an `http` action.
  const canDrill = !hasAction(hooks['test'], 'http');
  if (canDrill ? !settings.drill : !own.drill && inherited?.drill)
    edits.push({
      path: ['backup', 'drill'],
      value: { schedule: canDrill ? `${minute} ${hour + 4} * * ${slot % 7}` : 'never' },
    });
  if (!setsSafeUpdates && !hasAction(hooks['pre_update'], 'rehearse'))
    edits.push({ path: ['safeUpdates'], value: SAFE_UPDATES });
  return { edits, suggestions };
}

/** A node runs one backup at a time, and one that waits for an hour is overdue, so the stacks get different times. */
function chooseSlot(file: string): { readonly slot: number; readonly minute: number; readonly hour: number } {
  const slot = createHash('sha256').update(file).digest().readUInt32BE() % (4 * 60);
  return { slot, minute: slot % 60, hour: 1 + Math.floor(slot / 60) };
}

const hasAction = (actions: unknown, name: string): boolean =>
  Array.isArray(actions)
    ? actions.some((action) => hasAction(action, name))
    : isMap(actions) && (name in actions || hasAction(Object.values(actions), name));

export const countKeptArchives = (keep: RetentionPolicy | undefined): number | null =>
  keep ? Object.values(keep).reduce((sum, count) => sum + count, 0) : null;
