// Resolves the backup settings of a stack from its Stack document and its app.

import { listDatabases } from '../../core/databases/declared.ts';
import type { Database } from '../../core/databases/recipes.ts';
import { Fault } from '../../core/fault.ts';
import { type BackupConfig, isOptedOut, mergeBackupSettings } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { OperationContext } from '../context.ts';
import { loadBackupSpec } from '../hooks/backup-spec.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';

/**
 * Uses the current `backup:` settings from git even if the stack runs an older or synthetic commit, because they do not
 * affect the containers. An undeclared or invalid stack keeps the settings of its last schedule, or else the deployed ones.
 */
export async function resolveBackupSettings(
  ctx: OperationContext,
  deployed: LoadedStack,
  isCold = false,
): Promise<BackupConfig & { readonly databases: readonly Database[] }> {
  const mergeSettings = (stack: LoadedStack) => {
    const {
      quiesce: _quiesce,
      volumes: _volumes,
      exclude: _exclude,
      dump: _dump,
      restore: _restore,
      ...rest
    } = mergeBackupSettings(loadBackupSpec(stack), stack.backup);
    // The data selection must match the jobs of the deployed version, which are the ones that run and are archived.
    const listJobs = ({ backup }: LoadedStack): string => JSON.stringify([backup?.dump, backup?.restore]);
    const own = listJobs(stack) === listJobs(deployed) ? stack : deployed;
    const databases = listDatabases({ layout: deployed.layout, databases: own.databases });
    // The stack's own excludes also apply to a cold backup, because they may cover files that cannot be archived.
    const {
      quiesce = {},
      volumes = {},
      exclude = {},
      dump,
      restore,
    } = mergeBackupSettings(isCold ? null : loadBackupSpec(deployed), own.backup);
    return {
      ...rest,
      exclude,
      databases,
      ...(!isCold && { quiesce, volumes, ...(dump && { dump }), ...(restore && { restore }) }),
    };
  };
  try {
    const declared = (await readCurrentFleet(ctx))?.fleet.stacks.get(deployed.name);
    if (declared) return mergeSettings(declared);
    const commit = ctx.deps.state.stack.backupSchedules.get(deployed.name)?.settings?.commit;
    const latest = commit === undefined ? undefined : (await ctx.reader.read(commit)).fleet.stacks.get(deployed.name);
    if (latest) return mergeSettings(latest);
  } catch (error) {
    if (!(error instanceof Fault || error instanceof InvalidStack)) throw error;
  }
  return mergeSettings(deployed);
}

/**
 * Whether the stack relies on hooks to write its dump. A backup within another operation runs no hooks, so for such a
 * stack it must be a cold one, which archives all volumes instead.
 */
export function dumpsInHooks(stack: LoadedStack): boolean {
  const { dump = [], restore = [] } = getBackupSettings(stack);
  return dump.length === 0 && restore.length + (stack.hooks['pre_backup'] ?? []).length > 0;
}

/** Whether the stack has `backup.schedule: never`. Throws InvalidStack. */
export const optsOutOfBackups = (stack: LoadedStack): boolean => isOptedOut(loadBackupSpec(stack), stack.backup);

const settingsCache = new WeakMap<LoadedStack, BackupConfig>();

/** Merges the stack's backup settings over those of its app. Throws InvalidStack. */
export function getBackupSettings(stack: LoadedStack): BackupConfig {
  const cached = settingsCache.get(stack);
  if (cached) return cached;
  const found = mergeBackupSettings(loadBackupSpec(stack), stack.backup);
  settingsCache.set(stack, found);
  return found;
}
