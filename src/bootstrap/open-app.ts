// Opens the application for one command. The heavy modules are loaded only after the settings have proved valid.

import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Flags, type OpenedApp, type RequiredResources, textFlag } from '../cli/command.ts';
import { getErrorMessage } from '../core/fault.ts';
import { omitUndefined } from '../core/json.ts';
import { describeUnencrypted } from '../core/spec/unencrypted-node.ts';
import { LOCAL_NODE } from '../core/state/placement.ts';
import { SudoNeededError, UsageError } from '../core/usage-error.ts';
import { createUnconfiguredSource, NO_SOURCE, NO_SOURCE_HELP } from '../operations/source/unconfigured-source.ts';
import type { SourceSpec } from '../ports/source.ts';
import type { OpenDependencies } from './dependencies.ts';
import { assertBootstrapFinished } from './new-host/unfinished.ts';
import { withOwnOverlay } from './own-checkout.ts';
import { type LoadedSettings, loadSettings } from './settings/load.ts';
import { findNamedSource, locateSettings } from './settings/locate.ts';
import { findEnclosingClone, isInRepository } from './settings/source.ts';

/**
 * Opens the repository and state directory that a command works on. Throws UsageError, or a Fault for an unusable state
 * directory.
 */
export async function openApp(
  flags: Flags,
  needs: RequiredResources,
  checksPaths: boolean,
  warn: (line: string) => void,
  isBootstrap = false,
): Promise<OpenedApp> {
  const detached = isDetached(needs);
  const loaded = await loadSettingsFor(flags, needs);
  const settings = needs === 'snapshot' ? await withOwnOverlay(flags, loaded) : loaded;
  const { source, unsupported, pollMs, intervalMs, schedule, api, warning, rootsFolder, ...configured } = settings;
  // This decides whether the user should have used sudo. Any command that root runs leaves a state directory behind, so
  // that alone proves no installation. Unless root has settings too, `doctor` may still check a new installation of
  // this user.
  const mayBeOwn = isBootstrap || (checksPaths && warning === undefined);
  const needsSudo = rootsFolder !== undefined && source === null && !mayBeOwn;
  if (needsSudo && (needs !== 'state' || !existsSync(join(configured.stateDir, 'windlass.db'))))
    throw new SudoNeededError(rootsFolder);
  if (warning !== undefined) warn(`warning: ${warning}`);
  if (unsupported.length > 0) warn(`warning: windlass.yaml: ignoring unsupported settings: ${unsupported.join(', ')}`);
  if (source === null && needs !== 'state') throw new UsageError(`${NO_SOURCE}\n  help     ${NO_SOURCE_HELP}`);
  const [{ openDependencies }, { App }, { watchChanges }, { migrateRows }] = await Promise.all([
    import('./dependencies.ts'),
    import('../app/app.ts'),
    import('../app/self-backup/after-command.ts'),
    import('./migrate-rows.ts'),
  ]);
  // Use a temporary state directory unless --state is given, so that a local controller's state never sees another
  // repository.
  const isScratch = detached && flags['state'] === undefined;
  if (isScratch) await (await import('../adapters/files/scratch-folders.ts')).cleanTemporaryScratch(tmpdir());
  const scratch = isScratch ? mkdtempSync(join(tmpdir(), 'windlass-')) : null;
  const snapshot: 'worktree' | 'commit' = flags['worktree'] ? 'worktree' : 'commit';
  const options = {
    ...configured,
    stateDir: scratch ?? configured.stateDir,
    ...(needs === 'snapshot' ? { snapshot } : {}),
  };
  if (!isBootstrap) assertBootstrapFinished(options.stateDir);
  // This placeholder is never fetched. It allows opening the state, which records the real source.
  const placeholder: SourceSpec = { name: 'main', url: options.stateDir, ref: 'main' };
  let deps = await openDependencies({ ...options, source: source ?? placeholder });
  if (source === null) {
    const storedSource = deps.state.source.lastSpec.get();
    if (storedSource) {
      await deps.close();
      deps = await openDependencies({ ...options, source: storedSource });
    } else if (needsSudo) {
      // An earlier command has left a state directory with nothing in it.
      await deps.close();
      throw new SudoNeededError(rootsFolder);
    } else deps = { ...deps, source: createUnconfiguredSource(placeholder.name) };
  }
  if (detached && options.settingsFile === undefined)
    deps = { ...deps, settings: { ...deps.settings, acceptsAnyNode: true } };
  try {
    if (!isScratch) migrateRows(deps);
  } catch (error) {
    await deps.close();
    throw error;
  }
  if (!isScratch && !deps.state.controller.scrub.get()?.isDone)
    await (await import('./scrub-state.ts')).scrubState(deps, warn);
  if (checksPaths) await checkNodes(deps, warn);
  const app = new App(deps);
  // A bootstrap backs the controller up itself, once its state is complete.
  const backUpChanges = isBootstrap ? null : watchChanges(deps, warn);
  const listen = textFlag(flags, 'listen');
  return {
    app,
    startServer: async (lifetime) =>
      (await import('./server.ts')).startConfiguredServer(app, deps, { api, listen }, lifetime),
    checkServer: async () => (await import('./server.ts')).checkConfiguredServer(deps, { api, listen }),
    async recordSettings() {
      await app.system.requireNoController();
      try {
        deps.installation?.recordController(deps.settings.owner, listen ?? api?.listen ?? null);
      } catch (error) {
        // A full disk must not keep the controller from starting.
        warn(`warning: commands in other folders may need --config: ${getErrorMessage(error)}`);
      }
    },
    ...omitUndefined({ pollMs, intervalMs, schedule }),
    async close() {
      await backUpChanges?.();
      await deps.close();
      if (scratch) rmSync(scratch, { recursive: true, force: true });
    },
  };
}

const isDetached = (needs: RequiredResources): boolean => needs === 'scratch' || needs === 'snapshot';

/** A detached command falls back to the clone that contains the working directory. */
async function loadSettingsFor(flags: Flags, needs: RequiredResources): Promise<LoadedSettings> {
  const detached = isDetached(needs);
  const isOnClone = detached && (findNamedSource(flags) !== undefined || isInRepository('.'));
  const user = isOnClone ? 'clone' : needs === 'controller' ? needs : 'command';
  const settings = await loadSettings(flags, { detached, user });
  // A configured remote has no working tree, so --worktree means the checkout that contains the working directory.
  const wantsCheckout = flags['worktree'] && !flags['source'] && !/^(\/|file:)/.test(settings.source?.url ?? '');
  if (detached && (settings.source === null || wantsCheckout))
    return loadSettings({ ...flags, source: findEnclosingClone('.'), ref: flags['ref'] ?? 'HEAD' }, { detached, user });
  return settings;
}

/** Warns of unencrypted connections. Closes `deps` and throws if the engine does not see this host's paths. */
async function checkNodes(deps: OpenDependencies, warn: (line: string) => void): Promise<void> {
  // Only other nodes get the warning about an unencrypted address. For `local`, such an address is usually a socket
  // proxy on this host, so only `nodes` and `doctor` mention it.
  for (const [node, { isUnencrypted }] of deps.nodeConnections ?? [])
    if (isUnencrypted && node !== LOCAL_NODE) warn(`warning: ${describeUnencrypted(node)}`);
  await deps.checkSharedPaths().catch(async (error: { code?: string }) => {
    // The command reports an unreachable engine itself, and the check runs again before the first deploy.
    if (error.code !== 'PATH_NOT_SHARED') return;
    await deps.close();
    throw error;
  });
}

/** Whether the state directory has a database. Throws UsageError for invalid settings. */
export async function hasState(flags: Flags): Promise<boolean> {
  return existsSync(join((await loadSettings(flags, { detached: true })).stateDir, 'windlass.db'));
}

/** Whether windlass.yaml configures a node besides `local`. */
export async function hasNodes(flags: Flags): Promise<boolean> {
  const { config } = await locateSettings(flags);
  return Object.keys(config?.nodes ?? {}).some((name) => name !== LOCAL_NODE);
}
