// Compares what a stack declares besides its containers: hooks and their scripts, backups, windows and policies.
import { posix } from 'node:path';
import type { FieldChange } from '../diff/change.ts';
import { parseJobMount } from '../hook/mount.ts';
import { isWithin } from '../paths.ts';
import { readAppBackup } from '../render/app/render-app.ts';
import { mayBeSecret } from '../render/desired.ts';
import { formatDuration } from '../spec/duration.ts';
import { type Backup, mergeBackupSettings } from '../spec/kinds/backup.ts';
import type { LoadedStack } from '../spec/loaded.ts';
import { formatSchedule } from '../status/schedule.ts';
import { listChangedFiles } from './changed-files.ts';

const PRIVATE_KEY = /\.(?:environment\.|headers\.|body$)/;

/** The stack's backup settings over those of its app. */
export function readBackupSettings({ layout, backup }: LoadedStack): Partial<Backup> {
  const app = layout.kind === 'app' ? (readAppBackup(layout.app)?.value ?? null) : null;
  return mergeBackupSettings(app, backup);
}

/** The keys are those of stack.yaml. */
function readSettings(stack: LoadedStack): object {
  const { suspend, timeoutMs, drift, prune, adopt, onFailure, onDataLeft, oneShotAttempts, dependsOn, group } = stack;
  const copies = stack.previousCopy ? `; each copy runs it, also ${stack.previousCopy}` : '';
  const jobs = Object.entries(stack.jobs).map(([name, { apiVersion: _version, kind: _kind, ...job }]) => [
    name,
    { ...job, schedule: job.schedule && formatSchedule(job.schedule) + copies },
  ]);
  return {
    jobs: Object.fromEntries(jobs),
    backup: readBackupSettings(stack),
    databases: stack.databases,
    ask: stack.ask,
    submodules: Object.fromEntries(Object.entries(stack.submodules ?? {}).map(([path, id]) => [path, id.slice(0, 12)])),
    windows: stack.windows.map(
      ({ allow, deny, durationMs, timezone }) =>
        `${allow ?? `deny ${deny}`} for ${formatDuration(durationMs)} (${timezone})`,
    ),
    suspend: suspend && { reason: suspend.reason, until: suspend.untilMs ? new Date(suspend.untilMs).toJSON() : null },
    imageUpdates: { schedule: stack.imageSchedule },
    safeUpdates: stack.acceptsInconclusive ? 'when-possible' : stack.safeUpdates !== undefined,
    firstBackupAfter: stack.firstBackupAfterMs === undefined ? null : formatDuration(stack.firstBackupAfterMs),
    timeout: timeoutMs === null ? null : formatDuration(timeoutMs),
    healStoppedAfter: stack.healStoppedAfterMs === null ? null : formatDuration(stack.healStoppedAfterMs),
    ...{ drift, prune, adopt, onFailure, onDataLeft, oneShotAttempts, dependsOn, group },
  };
}

/** A list of plain values is one field. */
function flatten(value: unknown, path: string): readonly (readonly [string, string])[] {
  if (value === null || value === undefined) return [];
  if (typeof value !== 'object') return [[path, String(value)]];
  if (Array.isArray(value) && value.every((item) => typeof item !== 'object'))
    return value.length === 0 ? [] : [[path, value.join(', ')]];
  return Object.entries(value).flatMap(([key, item]) =>
    flatten(item, `${path && `${path}.`}${Array.isArray(value) ? Number(key) + 1 : key}`),
  );
}

function compare(before: unknown, after: unknown, root = ''): readonly FieldChange[] {
  const [old, next] = [new Map(flatten(before, root)), new Map(flatten(after, root))];
  const display = (path: string, value: string | undefined): string | null =>
    value === undefined ? null : PRIVATE_KEY.test(path) || mayBeSecret(value, []) ? '(secret)' : value;
  return [...new Set([...old.keys(), ...next.keys()])]
    .filter((path) => old.get(path) !== next.get(path))
    .map((path) => ({ path, before: display(path, old.get(path)), after: display(path, next.get(path)) }));
}

/** The actions at the end that stay are left out, so that inserting one does not make the later ones look changed. */
function compareActions(phase: string, before: readonly unknown[], after: readonly unknown[]): readonly FieldChange[] {
  let kept = 0;
  const isKept = (): boolean => JSON.stringify(before.at(-kept - 1)) === JSON.stringify(after.at(-kept - 1));
  while (kept < Math.min(before.length, after.length) && isKept()) kept++;
  return compare(before.slice(0, before.length - kept), after.slice(0, after.length - kept), `hooks.${phase}`);
}

/** Lists the changed files of git that a job mounts itself. Those of its service are changes of that service. */
function listChangedScripts(before: LoadedStack, after: LoadedStack): readonly FieldChange[] {
  const { layout } = after;
  const directory = layout.kind === 'app' ? `apps/${layout.app.name}` : layout.directory;
  const findVersion = ({ files }: LoadedStack, path: string): string | null => {
    const file = files.find((entry) => entry.path === path);
    return file ? `${file.oid.slice(0, 7)}${file.mode === '100755' ? ' (executable)' : ''}` : null;
  };
  return Object.entries(after.jobs).flatMap(([name, { volumes = [] }]) => {
    const sources = volumes
      .flatMap((text) => parseJobMount(text) ?? [])
      .filter(({ kind, source }) => kind === 'bind' && source.startsWith('.'))
      .map(({ source }) => posix.join('/', directory, source).replace(/^\/|\/$/g, ''));
    return (sources.length === 0 ? [] : listChangedFiles(before.files, after.files))
      .filter((path) => sources.some((source) => isWithin(path, source)))
      .map((path) => ({
        path: `jobs.${name} mounts ${path}`,
        before: findVersion(before, path),
        after: findVersion(after, path),
      }));
  });
}

export const isHookChange = ({ path }: FieldChange): boolean => /^(?:hooks|jobs)\./.test(path);

/** Without `before`, the stack is new, and only its hooks and backup settings are listed. */
export function listSettingChanges(before: LoadedStack | undefined, after: LoadedStack): readonly FieldChange[] {
  if (before === after) return [];
  const phases = Object.keys({ ...before?.hooks, ...after.hooks });
  const hooks = phases.flatMap((phase) => compareActions(phase, before?.hooks[phase] ?? [], after.hooks[phase] ?? []));
  if (!before)
    return [
      ...hooks,
      ...compare({}, readSettings(after)).filter(({ path }) => /^(?:jobs|backup|databases)\./.test(path)),
    ];
  return [...hooks, ...listChangedScripts(before, after), ...compare(readSettings(before), readSettings(after))];
}
