// Gives `windlass bootstrap` the checkout and the service of a host whose controller it has restored.
import { resolve } from 'node:path';
import type { Call } from '../../app/call.ts';
import type { BootstrapResult } from '../../app/self-backup/report.ts';
import type { RestoredHost } from '../../app/self-backup/restored-host.ts';
import type { Flags } from '../../cli/command.ts';
import { UsageError } from '../../core/usage-error.ts';
import { storedOverlay } from '../../operations/overlay/setting.ts';
import { loadSettings } from '../settings/load.ts';
import { findOwner } from '../setup/programs.ts';
import { installService, planService } from '../setup/service.ts';
import { superviseStart } from '../setup/watch-controller.ts';
import { type CheckoutSource, requireSuccess } from './checkout-access.ts';
import { cloneCheckout } from './clone-checkout.ts';
import { openRestored } from './open-restored.ts';
import { getEnvironmentFile, readEnvironmentFile, withState } from './place-backup.ts';
import { planCheckout } from './plan-checkout.ts';

/** The variables that choose the engine or the repository. A service has them only from its environment file. */
const SELECTING_VARIABLES = ['DOCKER_HOST', 'DOCKER_CONTEXT', 'WINDLASS_SOURCE'];

export async function openRestoredHost(flags: Flags, restored: BootstrapResult, call: Call): Promise<RestoredHost> {
  const { settingsPath, stateDir, workDir } = restored;
  const startDir = process.cwd();
  const { overlay, accepted } = withState(stateDir, ({ state }) => ({
    overlay: storedOverlay(state),
    accepted: state.source.lastSpec.get(),
  }));
  const { app, settingsFlags, close } = await openRestored(flags, restored, call);
  const readSource = async (): Promise<CheckoutSource> => {
    const { source, access = {} } = await loadSettings(settingsFlags);
    return { url: source?.url ?? '', ref: accepted?.ref ?? source?.ref ?? '', access, stateDir };
  };
  return {
    app,
    planCheckout: async (folder) => planCheckout(await readSource(), folder ?? overlay),
    cloneCheckout: async (plan) => cloneCheckout(plan, await readSource()),
    async inCheckout({ folder }, work) {
      process.chdir(folder);
      return await work().finally(() => process.chdir(workDir));
    },
    async recordSigningKey({ folder, owner }, file) {
      const path = file.startsWith('~/') ? resolve(owner.home, file.slice(2)) : resolve(startDir, file);
      const command = ['git', 'config', '--local', 'windlass.signingKey', path];
      requireSuccess('cannot record the signing key', await (await findOwner(folder)).run(command));
    },
    async planService() {
      const overrides = listOverrides(flags, restored);
      if (overrides.length > 0)
        return { obstacle: `it would lack ${overrides.join(' and ')}; put that into ${settingsPath} instead` };
      return await planService(restored).catch((error: unknown) => {
        if (!(error instanceof UsageError)) throw error;
        return { obstacle: error.message.split('\n')[0] ?? '' };
      });
    },
    startService: (plan) =>
      superviseStart({ state: stateDir, config: settingsPath }, () => installService(plan, true), call.stop),
    close,
  };
}

/** Lists the flags and variables of this command without which the controller would work on something else. */
function listOverrides(flags: Flags, restored: BootstrapResult): readonly string[] {
  const saved = readEnvironmentFile(getEnvironmentFile(restored.settingsPath));
  return [
    ...['--state', '--source', '--host'].filter((flag) => restored.flags.includes(flag)),
    ...(flags['ref'] === undefined ? [] : ['--ref']),
    ...SELECTING_VARIABLES.filter((name) => process.env[name] && process.env[name] !== saved[name]),
  ];
}
