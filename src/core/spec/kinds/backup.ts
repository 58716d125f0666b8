// The schema of an app's backup.yaml, its validation, and how it merges with a stack's backup settings.

import { type Static, Type } from 'typebox';
import type { Diagnostic, Place } from '../diagnostic.ts';
import { checkExcludeGlobs } from '../exclude-warnings.ts';
import { checkNegatedExclusions, dropNegatedLists } from '../negated-exclusions.ts';
import { didYouMean, formatNameList } from '../suggest.ts';
import { checkSchedule } from '../validate/check-schedule.ts';
import { documentHeader, strict } from './common.ts';
import { BackupSettings, Databases, type QUIESCE } from './stack.ts';

export type Quiesce = (typeof QUIESCE)[number];
/**
 * A backup turns `auto` into `stop` if the service's data changes while it is read, or if it may save data on exit,
 * and otherwise into `none`.
 */
export type QuiesceSetting = Quiesce | 'auto';

export const Backup = Type.Object(
  {
    ...documentHeader('Backup'),
    description: Type.Optional(Type.String()),
    databases: Type.Optional(Databases),
    'x-windlass-restore': Type.Optional(
      Type.Object(
        {
          singleBoot: Type.Boolean({
            description: 'true or false: whether a restored stack needs only one boot instead of two',
          }),
        },
        {
          ...strict,
          description: 'overrides the number of boots after a restore, which is otherwise inferred from the jobs',
        },
      ),
    ),
    ...BackupSettings.properties,
  },
  { ...strict, title: 'Windlass Backup', description: 'The backup settings of an app (backup.yaml).' },
);
export type Backup = Static<typeof Backup>;

/** The backup settings that both an app and a stack can set. */
export type BackupConfig = Static<typeof BackupSettings>;

export const hasDumpJobs = (settings: BackupConfig | null): boolean =>
  (settings?.dump ?? settings?.restore) !== undefined;

/** Returns the `quiesce` setting by service. The key `*` stands for the unlisted services that can write backed-up data. */
export const getQuiesceSettings = (settings: BackupConfig | null): Readonly<Record<string, QuiesceSetting>> =>
  settings?.quiesce === 'auto' ? { '*': 'auto' } : (settings?.quiesce ?? {});

function mergeQuiesce(app: Backup | null, stack: BackupConfig | null): BackupConfig['quiesce'] {
  if (!app?.quiesce || !stack?.quiesce) return stack?.quiesce ?? app?.quiesce;
  return { ...getQuiesceSettings(app), ...getQuiesceSettings(stack) };
}

/** Whether `schedule: never` says that the stack needs no backups. */
export const isOptedOut = (app: Backup | null, stack: BackupConfig | null): boolean =>
  (stack?.schedule ?? app?.schedule) === 'never';

/**
 * The stack's settings override the app's by key. `quiesce` and `exclude` are merged by entry. A schedule of `never`
 * is left out of the result, and so is a list of exclusions with a `!`.
 */
export function mergeBackupSettings(app: Backup | null, stack: BackupConfig | null): BackupConfig {
  const drill = stack?.drill ?? (stack?.schedule === 'never' ? undefined : app?.drill);
  const all = {
    ...app,
    ...stack,
    ...(isOptedOut(app, stack) && { schedule: undefined }),
    drill: drill?.schedule === 'never' ? undefined : drill,
    quiesce: mergeQuiesce(app, stack),
    exclude: (app?.exclude ?? stack?.exclude) && { ...app?.exclude, ...stack?.exclude },
    // The app's choice of volumes wins, because an archive without the app's dump could not be restored.
    ...(hasDumpJobs(app) || app?.databases ? { volumes: app?.volumes } : {}),
  };
  const known = Object.entries(all).filter(([key, value]) => key in BackupSettings.properties && value !== undefined);
  return dropNegatedLists<BackupConfig>(Object.fromEntries(known));
}

/** Reports cron schedules that cannot be parsed or never fire. */
function checkBackupSchedules(
  settings: BackupConfig,
  place: (path: readonly (string | number)[]) => Place,
): readonly Diagnostic[] {
  const check = (schedule: BackupConfig['schedule'], at: readonly string[]): readonly Diagnostic[] =>
    schedule === 'never' ? [] : checkSchedule(schedule, at, place);
  return [...check(settings.schedule, ['schedule']), ...check(settings.drill?.schedule, ['drill', 'schedule'])];
}

/** Checks what the schema cannot express: valid schedules, and that the named jobs and services exist. */
export function checkBackupReferences(
  backup: Partial<Backup>,
  known: {
    /** Null skips the checks of jobs, schedules and globs, for callers that have already run them. */
    readonly jobs: readonly string[] | null;
    /** Null until the template is rendered, which skips the check of services. */
    readonly services: readonly string[] | null;
  },
  place: (path: readonly (string | number)[], of?: 'key' | 'value') => Place,
): readonly Diagnostic[] {
  const diagnostics: Diagnostic[] = [];
  const { jobs } = known;
  if (jobs !== null)
    diagnostics.push(
      ...checkBackupSchedules(backup, place),
      ...checkExcludeGlobs(backup.exclude, place),
      ...checkNegatedExclusions(backup, place),
    );
  if (jobs !== null && backup.databases && hasDumpJobs(backup))
    diagnostics.push({
      severity: 'error',
      code: 'SPEC_INVALID',
      summary: 'an app cannot have both `databases` and its own `dump` or `restore` jobs',
      help: 'remove one of them',
      place: place(['databases'], 'key'),
    });
  if (jobs !== null)
    for (const list of ['dump', 'restore'] as const)
      for (const [index, job] of (backup[list] ?? []).entries())
        if (!jobs.includes(job))
          diagnostics.push({
            severity: 'error',
            code: 'JOB_UNKNOWN',
            summary: `unknown job \`${job}\``,
            detail:
              jobs.length === 0
                ? `expected a file ${job}.job.yaml in the same folder; no jobs are defined`
                : `expected one of ${formatNameList([...jobs].sort())}`,
            ...didYouMean(job, jobs),
            place: place([list, index]),
          });
  if (known.services !== null)
    for (const service of Object.keys(getQuiesceSettings(backup)))
      if (service !== '*' && !known.services.includes(service))
        diagnostics.push({
          severity: 'error',
          code: 'SERVICE_UNKNOWN',
          summary: `unknown service \`${service}\``,
          detail: `expected one of ${formatNameList([...known.services].sort())}`,
          ...didYouMean(service, known.services),
          place: place(['quiesce', service], 'key'),
        });
  return diagnostics;
}
