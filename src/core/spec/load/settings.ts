// Resolves and checks the settings that app stacks and plain Compose stacks share.

import { sha256Hex } from '../../archive/canonical-json.ts';
import { isHostName } from '../../ask/candidates.ts';
import { type DeployWindow, isFreeze, isTimezone, selectWindows, validateWindow } from '../../status/deploy-window.ts';
import type { Schedule } from '../../status/schedule.ts';
import { createError, type Diagnostic, type Place } from '../diagnostic.ts';
import { parseDuration } from '../duration.ts';
import { checkBackupReferences } from '../kinds/backup.ts';
import type { Fleet } from '../kinds/fleet.ts';
import type { Stack } from '../kinds/stack.ts';
import type { LoadedStack } from '../loaded.ts';
import type { Checked } from '../validate/check-document.ts';
import { checkSchedule, listScheduleProblems } from '../validate/check-schedule.ts';
import type { Path } from '../yaml.ts';

/** Part of every stack's `sourceDigest`. Raise it when the loader starts to read the same input differently. */
const DIGEST_VERSION = 1;

export type StackSettings = ReturnType<typeof resolveSettings> &
  Pick<LoadedStack, 'group' | 'integrate' | 'dependsOn' | 'node' | 'previousCopy'>;

/** The settings that do not depend on the node or on other stacks. */
export function resolveSettings(doc: Stack | null, fleet: Fleet | null) {
  const defaults = fleet?.defaults ?? {};
  const setting = <K extends keyof NonNullable<Fleet['defaults']>>(key: K) => doc?.[key] ?? defaults[key];
  const timeout = setting('timeout');
  const firstBackupAfter = setting('firstBackupAfter');
  const imageSchedule = setting('imageUpdates')?.schedule;
  // `mode` is inherited separately from `schedule`. A stack that only changes the schedule must not start to deploy new
  // images if the fleet's default is to notify.
  const imageMode = doc?.imageUpdates?.mode ?? defaults.imageUpdates?.mode;
  return {
    ports: doc?.ports ?? {},
    replicas: doc?.replicas ?? {},
    runtime: setting('runtime') ?? 'compose',
    suspend: doc?.suspend
      ? { reason: doc.suspend.reason, untilMs: doc.suspend.until === undefined ? 0 : Date.parse(doc.suspend.until) }
      : null,
    drift: setting('drift') ?? 'heal',
    prune: setting('prune') ?? true,
    adopt: setting('adopt') ?? false,
    onFailure: setting('onFailure') ?? 'hold',
    onDataLeft: setting('onDataLeft') ?? null,
    ...(setting('safeUpdates')
      ? { safeUpdates: doc?.safeUpdates ? ('always' as const) : ('with-backups' as const) }
      : {}),
    ...(setting('safeUpdates') === 'when-possible' && { acceptsInconclusive: true as const }),
    ...(firstBackupAfter !== undefined && { firstBackupAfterMs: parseDuration(firstBackupAfter) ?? 0 }),
    healStoppedAfterMs: parseDuration(setting('healStoppedAfter') ?? ''),
    oneShotAttempts: setting('oneShotAttempts') ?? 3,
    ...(setting('oneShotAttempts') !== undefined && { repeatsMigrations: true as const }),
    ...(imageSchedule && listScheduleProblems(imageSchedule).length === 0 ? { imageSchedule } : {}),
    ...(imageMode === 'notify' ? { onlyNotifiesOfImages: true as const } : {}),
    timeoutMs: timeout === undefined ? null : parseDuration(timeout),
    windows: resolveWindows(doc, fleet),
    backup: doc?.backup ?? null,
    ...(doc?.databases && { databases: doc.databases }),
    ...(doc?.ask && { ask: doc.ask }),
  } satisfies Partial<LoadedStack>;
}

/** Checks what the schema cannot express. */
export function checkSettings(
  doc: Stack,
  checked: Checked<'Stack'>,
  runtime: LoadedStack['runtime'],
  jobs: readonly string[],
): Diagnostic[] {
  const diagnostics = runtime === 'swarm' ? checkSwarmSettings(doc, checked) : [];
  diagnostics.push(...checkWindows(doc.windows, (path) => checked.place(['windows', ...path])));
  diagnostics.push(...checkImageSchedule(doc.imageUpdates?.schedule, checked.place));
  if (doc.backup)
    diagnostics.push(
      ...checkBackupReferences(doc.backup, { jobs, services: null }, (path) => checked.place(['backup', ...path])),
    );
  for (const [service, setting] of Object.entries(doc.ask ?? {}))
    if (typeof setting === 'object' && setting.host !== undefined && !isHostName(setting.host))
      diagnostics.push({
        severity: 'error',
        code: 'SPEC_INVALID',
        summary: `wrong value for \`ask.${service}.host\``,
        detail: `expected a host name or an address, with an optional port up to 65535; found ${setting.host}`,
        place: checked.place(['ask', service, 'host']),
      });
  if (doc.suspend?.until !== undefined && Number.isNaN(Date.parse(doc.suspend.until)))
    diagnostics.push({
      severity: 'error',
      code: 'SPEC_INVALID',
      summary: 'wrong value for `suspend.until`',
      detail: `expected a date that exists; found ${doc.suspend.until}`,
      place: checked.place(['suspend', 'until']),
    });
  return diagnostics;
}

export const checkImageSchedule = (schedule: Schedule | undefined, place: (path: Path) => Place): Diagnostic[] =>
  schedule === 'never' ? [] : checkSchedule(schedule, ['imageUpdates', 'schedule'], place);

const parseWindow = ({
  duration,
  timezone = 'UTC',
  ...start
}: NonNullable<Stack['windows']>[number]): DeployWindow => ({
  ...start,
  durationMs: parseDuration(duration) ?? 0,
  timezone,
});

/** A stack's empty list opts out of the fleet's `allow` windows, but not out of its freezes. */
export function resolveWindows(doc: Pick<Stack, 'windows'> | null, fleet: Fleet | null): readonly DeployWindow[] {
  const inherited = (fleet?.defaults?.windows ?? [])
    .map(parseWindow)
    .map((window): DeployWindow => (isFreeze(window) ? { ...window, isFleetWide: true } : window));
  if (doc?.windows?.length === 0) return inherited.filter(isFreeze);
  return selectWindows((doc?.windows ?? []).map(parseWindow), inherited);
}

export const checkWindows = (windows: Stack['windows'], locate: (path: Path) => Place): Diagnostic[] =>
  (windows ?? []).flatMap((window, index): Diagnostic[] => {
    const unknownZone = checkTimezone(window.timezone, locate([index, 'timezone']));
    // An `allow` window may have no length. It then never opens, which leaves all deploys to `windlass apply`.
    const parsed = { ...parseWindow(window), ...(window.allow && { durationMs: 1 }) };
    const problem = unknownZone.length > 0 ? null : validateWindow(parsed);
    if (problem === null) return unknownZone;
    const help = 'write a window such as `{ allow: "0 22 * * *", duration: 4h }`, or the same with `deny`';
    return [createError('SPEC_INVALID', locate([index]), 'invalid deploy window', problem, help)];
  });

function checkTimezone(zone: string | undefined, place: Place): Diagnostic[] {
  if (zone === undefined || isTimezone(zone)) return [];
  const summary = `unknown time zone ${JSON.stringify(zone)}`;
  return [createError('TIMEZONE_UNKNOWN', place, summary, 'expected a name such as Europe/Berlin or UTC')];
}

export function digestSource(parts: readonly unknown[]): string {
  return sha256Hex(JSON.stringify([DIGEST_VERSION, ...parts]));
}

/** A port in the short syntax that names an address other than "all". */
const HOST_ADDRESS = /^(?!0\.0\.0\.0:|\[::\]:)[^/]*[.\]][^/]*:/;

/**
 * Rejects the settings of a Stack document that cannot work on Swarm. The defaults of fleet.yaml are not checked,
 * because they serve the fleet's Compose stacks too.
 */
function checkSwarmSettings(doc: Stack, checked: Checked<'Stack'>): Diagnostic[] {
  const diagnostics: Diagnostic[] = [];
  const refuse = (path: Path, summary: string, help: string): void => {
    diagnostics.push({ severity: 'error', code: 'SWARM_KEY_UNSUPPORTED', summary, help, place: checked.place(path) });
  };
  if (doc.healStoppedAfter !== undefined)
    refuse(
      ['healStoppedAfter'],
      '`healStoppedAfter` cannot work on Swarm, which replaces a stopped container itself',
      'remove it; to keep the services down, use `windlass stack stop`',
    );
  for (const [service, ports] of Object.entries(doc.ports ?? {}))
    for (const [index, port] of ports.entries())
      if (HOST_ADDRESS.test(port))
        refuse(
          ['ports', service, index],
          `Swarm cannot publish a port of service ${service} on one address only`,
          'remove the address to publish the port on all of them, or reach the service through a network',
        );
  return diagnostics;
}
