// Resolves the backup settings of a stack from its Stack document and its app.
import { Fault } from '../../core/fault.ts';
import { effectiveSettings, type Settings } from '../../core/spec/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { backupOf } from '../hooks/backup-spec.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { Workbench } from '../workbench.ts';
import { liveFleet } from './current-fleet.ts';

/**
 * Uses the current `backup:` settings from git even if the stack runs an older or synthetic commit, because they do not
 * affect the containers. Falls back to the deployed settings if the stack is undeclared or invalid.
 */
export async function resolveBackupSettings(ctx: Workbench, deployed: LoadedStack, isCold = false): Promise<Settings> {
  const mergeSettings = (stack: LoadedStack): Settings => {
    const {
      quiesce: _quiesce,
      volumes: _volumes,
      exclude: _exclude,
      ...rest
    } = effectiveSettings(backupOf(stack), stack.backup);
    // The app's data selection must match the jobs of the deployed version. The stack's own excludes also apply to a
    // cold backup, because they may cover files that cannot be archived.
    const {
      quiesce = {},
      volumes = {},
      exclude = {},
    } = effectiveSettings(isCold ? null : backupOf(deployed), stack.backup);
    return isCold ? { ...rest, exclude } : { ...rest, quiesce, volumes, exclude };
  };
  try {
    const declared = (await liveFleet(ctx))?.fleet.stacks.get(deployed.name);
    if (declared) return mergeSettings(declared);
  } catch (error) {
    if (!(error instanceof Fault || error instanceof InvalidStack)) throw error;
  }
  return mergeSettings(deployed);
}

const settingsCache = new WeakMap<LoadedStack, Settings>();

/** Merges the stack's backup settings over those of its app. Throws InvalidStack. */
export function backupSettingsOf(stack: LoadedStack): Settings {
  const cached = settingsCache.get(stack);
  if (cached) return cached;
  const found = effectiveSettings(backupOf(stack), stack.backup);
  settingsCache.set(stack, found);
  return found;
}
