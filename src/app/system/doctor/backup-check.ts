// Reports the protection of every stack's data.

import { ignoreFault } from '../../../core/fault.ts';
import { plural } from '../../../core/plural.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { formatNameList } from '../../../core/spec/suggest.ts';
import { groupWarnings } from '../../../core/status/group-warnings.ts';
import { getBackupSettings } from '../../../operations/archive/backup-settings.ts';
import { listUnsealedFiles } from '../../../operations/archive/read-absolute-files.ts';
import { readBlindSpot } from '../../../operations/ask/known-answers.ts';
import { listUndeclaredDatabases } from '../../../operations/backup/backup-needs.ts';
import type { OperationContext } from '../../../operations/context.ts';
import { isRollbackOfProtect } from '../../../operations/protection/protect-rollback.ts';
import { getProtection } from '../../../operations/protection/protection.ts';
import { readCurrentFleet } from '../../../operations/source/current-fleet.ts';
import type { FleetSnapshot } from '../../../operations/source/fleet-reader.ts';
import { listInventory } from '../../../state/inventory.ts';
import { type CheckResult, toPass, toWarning } from './check-result.ts';

const CHECK = 'backups';

/** Returns one result for each distinct warning, or else a single one. It returns none if no stack needs backups. */
export async function checkBackups(ctx: OperationContext): Promise<readonly CheckResult[]> {
  const { deps } = ctx;
  // The `source` check reports an unreadable fleet. The stored settings still apply then.
  const snapshot = await readCurrentFleet(ctx).catch(() => null);
  const names = listInventory(deps).map(({ stack }) => stack);
  const protections = names.sort().flatMap((stack) => {
    const protection = getProtection(deps, stack, snapshot?.fleet.stacks.get(stack));
    return protection ? { stack, ...protection } : [];
  });
  const warnings = protections.flatMap(({ stack, warnings }) => warnings.map((warning) => ({ stack, ...warning })));
  const results = groupWarnings(warnings, deps.clock.nowMs()).map(({ kind, text, help }): CheckResult => {
    // Only a failing or overdue backup changes the exit code of `doctor`.
    const isFailure = kind === 'failing' || kind === 'overdue';
    return { check: CHECK, ...(isFailure ? { ok: false } : { ok: true, warning: true }), says: text, help };
  });
  const count = protections.filter(({ state }) => state === 'ok').length;
  if (results.length === 0 && count > 0)
    results.push(toPass(CHECK, `the data of ${plural(count, 'stack')} is backed up`));
  // A stack without backups has opted out of them, or is already told to run `protect`.
  const backedUp = protections.filter(({ state }) => state !== 'off' && state !== 'never');
  for (const stack of names) {
    const spot = readBlindSpot(deps.state, stack, snapshot?.fleet.stacks.get(stack));
    if (!spot) continue;
    results.push(toWarning('answers', `${stack}: ${spot.message}`, spot.help));
  }
  for (const { stack, state } of protections)
    if (state !== 'off') results.push(...(await checkAbsoluteFiles(ctx, snapshot?.fleet.stacks.get(stack))));
  if (snapshot) results.push(...(await checkRollbacks(ctx, snapshot)));
  return [...results, ...backedUp.flatMap(({ stack }) => checkDatabases(ctx, snapshot?.fleet.stacks.get(stack)))];
}

/** Names the stacks whose `onFailure: rollback` `protect` would convert. */
async function checkRollbacks(
  ctx: OperationContext,
  { fleet, revision }: FleetSnapshot,
): Promise<readonly CheckResult[]> {
  const names: string[] = [];
  for (const stack of fleet.stacks.values())
    if (ctx.deps.store.applied(stack.name) && (await isRollbackOfProtect(ctx, stack, revision.commit)))
      names.push(stack.name);
  if (names.length === 0) return [];
  const says = `${formatNameList(names)}: \`onFailure: rollback\` starts the old version even on data that an update has changed`;
  const help =
    'run `windlass protect` in a checkout of the repository, which offers `rollback-if-safe`; to keep `rollback`, add a comment to its line';
  return [toWarning('rollbacks', says, help)];
}

/** Names the databases that `protect` has not declared, such as one that was added later. */
function checkDatabases({ deps }: OperationContext, stack: LoadedStack | undefined): readonly CheckResult[] {
  const applied = stack && deps.store.applied(stack.name);
  if (!applied) return [];
  return listUndeclaredDatabases(deps, stack, applied.desired).map((service) =>
    toWarning(
      'databases',
      `${stack.name}: service ${service} looks like a database but is not declared, so backups hold no dump of it and may stop it`,
      `run \`windlass protect ${stack.name}\` in a checkout of the repository; it declares the database, or says why it cannot be dumped`,
    ),
  );
}

/** Names the secret and config files that a recovery would lack. Another check reports a node that does not answer. */
async function checkAbsoluteFiles(
  ctx: OperationContext,
  stack: LoadedStack | undefined,
): Promise<readonly CheckResult[]> {
  const files = stack && ctx.deps.state.stack.resolveMetadata.get(stack.name)?.absoluteFiles;
  if (!stack || !files?.length) return [];
  const gaps = await listUnsealedFiles(ctx.forStack(stack.name).deps, files, getBackupSettings(stack)).catch(
    ignoreFault,
  );
  return (gaps ?? []).map(({ message, help }) => toWarning(CHECK, `${stack.name}: ${message}`, help));
}
