// Checks that the controller runs the installed program. An upgrade replaces the files, but not the running process.
import { isOlderVersion } from '../../../core/older-version.ts';
import type { Dependencies } from '../../../operations/dependencies.ts';
import { findController } from '../controller-link.ts';
import { type CheckResult, toWarning } from './check-result.ts';

const HELP = 'run `systemctl restart windlass`, or restart the controller; the containers keep running';

export function checkProgram(deps: Dependencies): readonly CheckResult[] {
  const says = describeOutdatedController(deps);
  return says === null ? [] : [toWarning('program', says, HELP)];
}

/** Returns null if no controller runs, or if it is at least as new as this program. */
export function describeOutdatedController(deps: Dependencies): string | null {
  const controller = findController({ deps });
  if (controller === null) return null;
  const installed = deps.settings.version;
  const { version, sinceMs } = controller;
  if (version === undefined || isOlderVersion(version, installed))
    return `the controller still runs ${version ?? 'an older version'}, but Windlass ${installed} is installed`;
  // Two builds from git can have the same version. A time in the future is from a wrong clock, and no restart would help.
  const installedAtMs = deps.installation?.readInstalledAtMs() ?? 0;
  const isReplaced = version === installed && sinceMs < installedAtMs && installedAtMs <= deps.clock.nowMs();
  return isReplaced ? `the controller was started before this build of Windlass ${installed} was installed` : null;
}
