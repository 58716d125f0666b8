// Tells `windlass setup` whether the controller and the kit have the current settings.

import { setTimeout as sleep } from 'node:timers/promises';
import type { ControllerCondition } from '../../app/setup/setup-host.ts';
import { findController } from '../../app/system/controller-link.ts';
import { describeOutdatedController } from '../../app/system/doctor/program-check.ts';
import type { Flags } from '../../cli/command.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import { canBackUp } from '../../operations/self-backup/collect-setup.ts';
import { collectKit, listChangedParts } from '../../operations/self-backup/kit.ts';
import { findOtherSettings } from '../../operations/self-backup/self-backup.ts';
import { openDependencies } from '../dependencies.ts';
import { checkConfiguredServer } from '../server.ts';
import { type LoadedSettings, loadSettings } from '../settings/load.ts';
import { createSetupFault } from './programs.ts';
import { readServiceLog } from './service.ts';

const START_SECONDS = 120;
const POLL_MS = 250;

async function withDependencies<T>(flags: Flags, use: (deps: Dependencies, settings: LoadedSettings) => Promise<T>) {
  const settings = await loadSettings(flags);
  // Nothing is fetched, so any source will do.
  const source = settings.source ?? { name: 'main', url: settings.stateDir, ref: 'main' };
  const deps = await openDependencies({ ...settings, source });
  return await use(deps, settings).finally(() => deps.close());
}

function isControllerCurrent(deps: Dependencies): boolean {
  const controller = findController({ deps });
  return controller !== null && deps.installation?.compareWithController(controller.owner)?.changed.length === 0;
}

async function isKitCurrent(deps: Dependencies): Promise<boolean> {
  const [kit, record] = [deps.state.controller.kit.get(), deps.state.controller.selfBackup.get()];
  if (!kit || !record || !canBackUp(deps) || findOtherSettings(deps, record) !== null) return false;
  return listChangedParts(kit, (await collectKit(deps, record)).digests).length === 0;
}

export const inspectController = (flags: Flags): Promise<ControllerCondition> =>
  withDependencies(flags, async (deps) => ({
    isRunning: findController({ deps }) !== null,
    isCurrent: isControllerCurrent(deps) && describeOutdatedController(deps) === null,
    isKitCurrent: await isKitCurrent(deps),
  }));

/** Calls `start` if the settings are usable, and waits for the controller. */
export const superviseStart = (flags: Flags, start: () => Promise<void>, signal: AbortSignal): Promise<void> =>
  withDependencies(flags, async (deps, { api }) => {
    await checkConfiguredServer(deps, { api, listen: undefined });
    await start();
    const deadlineMs = performance.now() + START_SECONDS * 1_000;
    // With an anchor, this also waits until the ledger has accepted a commit, because earlier signatures do not count.
    while (!isControllerCurrent(deps) || deps.trust?.ledger?.acceptedTip() === null) {
      signal.throwIfAborted();
      if (performance.now() > deadlineMs)
        throw createSetupFault(`the controller was not ready within ${START_SECONDS} s`, await readServiceLog());
      await sleep(POLL_MS);
    }
  });
