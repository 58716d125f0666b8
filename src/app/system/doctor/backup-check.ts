// Reports the stacks whose backups fail, are overdue, leave data out or are not set up.

import { plural } from '../../../core/plural.ts';
import { belongsToHost } from '../../../core/protect/system-folders.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { formatNameList } from '../../../core/spec/suggest.ts';
import type { DesiredService } from '../../../core/state/desired.ts';
import { listServiceMounts } from '../../../core/state/service-mounts.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import { getBackupSettings } from '../../../operations/archive/backup-settings.ts';
import { type BackupStatus, getBackupStatus } from '../../../operations/backup/backup-schedule.ts';
import type { OperationContext } from '../../../operations/context.ts';
import { readCurrentFleet } from '../../../operations/source/current-fleet.ts';
import { listInventory } from '../../../state/inventory.ts';
import type { CheckResult } from './check-result.ts';

const CHECK = 'backups';

/** Returns one result for each stack with a problem, or else a single one. It returns none if no stack has data. */
export async function checkBackups(ctx: OperationContext): Promise<readonly CheckResult[]> {
  const { store, clock } = ctx.deps;
  // The `source` check reports an unreadable fleet. The stored schedules still apply then.
  const snapshot = await readCurrentFleet(ctx).catch(() => null);
  const statuses = listInventory(ctx.deps).flatMap(({ stack, atMs }) => {
    const declared = snapshot?.fleet.stacks.get(stack);
    // A stack whose first deploy has not succeeded may have nothing to back up.
    const schedule = declared && store.applied(stack) ? getBackupSettings(declared).schedule : undefined;
    const status = getBackupStatus(ctx, stack, schedule === undefined ? undefined : { schedule, sinceMs: atMs });
    return status ? [{ stack, status }] : [];
  });
  const problems = statuses.flatMap(({ stack, status }) => describeProblem(stack, status, clock.nowMs()) ?? []);
  const unprotected = listInventory(ctx.deps).flatMap(({ stack, desired }) => {
    const declared = snapshot?.fleet.stacks.get(stack);
    return declared &&
      !declared.backup &&
      !getBackupSettings(declared).schedule &&
      desired.services.some((service) => writesData(declared, service))
      ? stack
      : [];
  });
  if (unprotected.length > 0)
    problems.push({
      check: CHECK,
      ok: true,
      warning: true,
      says: `no backups are scheduled for the data of ${formatNameList(unprotected.sort())}`,
      help: 'run `windlass protect` in a checkout of the repository',
    });
  if (problems.length > 0 || statuses.length === 0) return problems;
  return [{ check: CHECK, ok: true, says: `${plural(statuses.length, 'stack')}, none failing or overdue`, help: '' }];
}

/** Files from git often lack `:ro` by oversight. */
const writesData = ({ files }: LoadedStack, service: DesiredService): boolean =>
  listServiceMounts(service).some(
    (mount) =>
      mount.isWritable &&
      (mount.kind === 'bind'
        ? !belongsToHost(mount.path) && !files.some(({ path }) => mount.path.endsWith(`/${path}`))
        : mount.kind === 'volume' || mount.kind === 'unknown'),
  );

function describeProblem(stack: string, status: BackupStatus, nowMs: number): CheckResult | null {
  const { state, failing, overdueSinceMs, last } = status;
  const lastText = last ? `the last one is ${formatAge(nowMs - last.atMs)} old` : 'it has no backup yet';
  if (state === 'failing' && failing)
    return {
      check: CHECK,
      ok: false,
      says: `backups of ${stack} have been failing for ${formatAge(nowMs - failing.sinceMs)}, and ${lastText}: ${failing.code}: ${failing.message}`,
      help: `fix the cause, then run \`windlass backup ${stack}\``,
    };
  if (overdueSinceMs !== null)
    return {
      check: CHECK,
      ok: false,
      says: `the backup of ${stack} was due ${formatAge(nowMs - overdueSinceMs)} ago, and ${lastText}`,
      help: `run \`windlass backup ${stack}\`, and check that \`windlass run\` or its timer is running`,
    };
  if (state !== 'partial') return null;
  return {
    check: CHECK,
    ok: true,
    warning: true,
    says: `the last backup of ${stack} is partial: it leaves out some of the stack's data`,
    help: `run \`windlass protect ${stack}\` in a checkout, or see \`windlass backups coverage ${stack}\``,
  };
}
