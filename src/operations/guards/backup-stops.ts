// Finds the services that a heal must leave alone, because a running backup or one of its hooks has stopped them.
import { isHookWorking, listScaledServices } from '../../core/hook/running-hooks.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { isStoppedDeliberately } from '../../core/status/stop-grace.ts';
import { findActivityInTheWay } from '../../state/activities.ts';
import type { Dependencies } from '../dependencies.ts';

/**
 * Lists the services that a running backup or its hooks have stopped. Pass the stack's `containers` to include the
 * services that a hook's job may have stopped.
 */
export function listBackupStops(
  deps: Dependencies,
  stack: string,
  containers: readonly ObservedContainer[] = [],
): ReadonlySet<string> {
  const backup = findActivityInTheWay(deps, stack, 'backup');
  if (!backup) return new Set();
  const hooks = deps.state.hookJournal.all().filter(({ run, ended }) => run.stack === stack && !ended);
  // A job may stop a service in order to work on its data, and may leave its start to the post phase.
  const mayHookHaveStopped = hooks.some(isHookWorking) || deps.state.stack.openPhases.list(`${stack}/`).length > 0;
  const stoppedByHook = mayHookHaveStopped
    ? containers.filter((each) => !each.oneOff && isStoppedDeliberately(each))
    : [];
  return new Set([
    ...(backup.stopped ?? []),
    ...hooks.flatMap(listScaledServices),
    ...stoppedByHook.map(({ service }) => service),
  ]);
}
