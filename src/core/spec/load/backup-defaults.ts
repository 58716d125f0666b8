// Gives the fleet's `defaults.backup` to a stack that has no backup schedule.
import { readAppBackup } from '../../render/app/render-app.ts';
import type { Fleet } from '../kinds/fleet.ts';
import type { LoadedStack } from '../loaded.ts';

/** A stack with its own schedule inherits nothing, so a new default never removes the archives that it has kept. */
export function withBackupDefaults(stack: LoadedStack, fleet: Fleet | null): LoadedStack {
  const defaults = fleet?.defaults?.backup;
  if (!defaults) return stack;
  const own = { ...(stack.layout.kind === 'app' && readAppBackup(stack.layout.app)?.value), ...stack.backup };
  if (own.schedule !== undefined) return stack;
  const inherited = Object.fromEntries(Object.entries(defaults).filter(([key]) => !Object.hasOwn(own, key)));
  return { ...stack, backup: { ...inherited, ...stack.backup }, inheritsBackupSchedule: true };
}
