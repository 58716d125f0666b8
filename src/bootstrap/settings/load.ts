// Loads the settings of a command. Flags override the environment, which overrides windlass.yaml and the defaults.

import { resolve } from 'node:path';
import { durationFlag, type Flags, textFlag } from '../../cli/command.ts';
import { resolveForgeAddress } from '../../core/forge/address.ts';
import { omitUndefined } from '../../core/json.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { type DeployWindow, validateWindow } from '../../core/status/deploy-window.ts';
import type { ZonedSchedule } from '../../core/status/schedule.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { DependencyOptions } from '../options.ts';
import { parseArchives } from './archives.ts';
import { parseOptionalDuration } from './duration.ts';
import { parseHeartbeat } from './heartbeat.ts';
import { parseHostAccess } from './host-access.ts';
import { findNamedSource, locateSettings, type SettingsUser } from './locate.ts';
import { findControllerOverlay, parseEngine, parseNodes } from './nodes.ts';
import { parseReceivers } from './notify.ts';
import { parseRehearsals } from './rehearsals.ts';
import { parseReconcileSchedule } from './schedule.ts';
import { parseAccess, resolveAddress, resolveSource } from './source.ts';
import { parseStatus } from './status.ts';
import { parseTrust } from './trust.ts';
import { parseVault } from './vault.ts';

export interface LoadedSettings extends Omit<DependencyOptions, 'source'> {
  /** Null if no source is configured. */
  readonly source: DependencyOptions['source'] | null;
  readonly pollMs?: number;
  readonly intervalMs?: number;
  readonly schedule?: ZonedSchedule;
  readonly api: Controller['api'];
  readonly warning: string | undefined;
  readonly rootsFolder: string | undefined;
  /** The settings in windlass.yaml that this version does not support. */
  readonly unsupported: readonly string[];
}

/** With `detached`, a local clone may have a detached HEAD, as is usual in CI. Throws UsageError or InvalidConfig. */
export async function loadSettings(
  flags: Flags,
  { detached = false, user = 'command' }: { readonly detached?: boolean; readonly user?: SettingsUser } = {},
): Promise<LoadedSettings> {
  const { file: settingsFile, config, stateDir, warning, rootsFolder } = await locateSettings(flags, user);
  const declared = config?.sources?.[0];
  const sourceOverride = findNamedSource(flags);
  const url = sourceOverride ?? declared?.url;
  // The ref in windlass.yaml applies only to the repository configured there.
  const ref = textFlag(flags, 'ref') ?? (sourceOverride === undefined ? declared?.ref : undefined);
  const settleMs =
    flags['settle'] === undefined ? parseOptionalDuration(config?.reconcile?.settle) : durationFlag(flags, 'settle', 0);
  const { concurrency, pruneLimit, interval, timeout, windows = [] } = config?.reconcile ?? {};
  const timeoutMs = parseOptionalDuration(timeout);
  const pollMs = parseOptionalDuration(declared?.poll);
  const intervalMs = parseOptionalDuration(interval);
  return {
    ...(settingsFile && { settingsFile }),
    stateDir,
    warning,
    rootsFolder,
    api: config?.api,
    source: url ? resolveSource(declared?.name ?? 'main', resolveAddress(url), ref, detached) : null,
    ...(sourceOverride === undefined || sourceOverride === declared?.url
      ? { ...parseAccess(declared), ...parseForge(declared), ...parseStatus(declared) }
      : {}),
    ...parseEngine(textFlag(flags, 'host'), config),
    ...omitUndefined({ settleMs, concurrency, timeoutMs, pollMs, intervalMs }),
    windows: windows.map(parseWindow),
    ...(pruneLimit === undefined ? {} : { pruneLimit: pruneLimit / 100 }),
    ...parseReconcileSchedule(config),
    nodes: parseNodes(config),
    ...parseTrust(config),
    ...parseHostAccess(config, textFlag(flags, 'config') ?? settingsFile?.path ?? ''),
    ...parseArchives(config),
    ...parseRehearsals(config),
    ...(config?.images?.removePulled && { removesPulledImages: true }),
    ...parseVault(config),
    ...parseReceivers(config),
    ...parseHeartbeat(config),
    ...(config?.api?.publicUrl !== undefined && { publicUrl: config.api.publicUrl }),
    ...parseOverlay(flags, config),
    envFileDirectories: (config?.envFileDirectories ?? []).map((directory) => resolve(directory)),
    unsupported: listUnsupported(config),
  };
}

function parseOverlay(flags: Flags, config: Controller | null): Pick<DependencyOptions, 'overlay'> {
  const configured = findControllerOverlay(config);
  const overlay = textFlag(flags, 'overlay') ?? (process.env['WINDLASS_OVERLAY'] || undefined) ?? configured;
  if (overlay === undefined) return {};
  if (overlay === '') throw new UsageError('--overlay is empty: name a directory, or `none` to stop using one');
  return { overlay: overlay === 'none' ? null : resolve(overlay) };
}

function listUnsupported(config: Controller | null): readonly string[] {
  if (!config) return [];
  const { sources = [], vault } = config;
  return [
    ...(sources.length > 1 ? ['sources after the first'] : []),
    ...(vault?.kind === 'openbao'
      ? []
      : (['address', 'mount', 'prefix', 'tokenFile', 'namespace', 'caFile'] as const)
          .filter((key) => vault?.[key] !== undefined)
          .map((key) => `vault.${key} without vault.kind: openbao`)),
    ...(vault?.kind === 'sops' ? ['vault.kind: sops (ref+sops works with each kind)'] : []),
  ];
}

function parseWindow(
  {
    duration: length,
    timezone = 'UTC',
    ...start
  }: NonNullable<NonNullable<Controller['reconcile']>['windows']>[number],
  index: number,
): DeployWindow {
  const window = { ...start, durationMs: parseOptionalDuration(length) ?? 0, timezone };
  const problem = validateWindow(window);
  if (problem !== null) throw new UsageError(`windlass.yaml: reconcile.windows[${index}]: ${problem}`);
  return window;
}

/** Turns a source's `forge` settings into the address of the forge's API. */
export function parseForge(
  source: NonNullable<Controller['sources']>[number] | undefined,
): Pick<DependencyOptions, 'forge'> {
  if (!source?.forge) return {};
  const { kind, tokenFile, forks = false } = source.forge;
  const address = resolveForgeAddress(kind, source.url, source.forge);
  if ('problem' in address) throw new UsageError(`windlass.yaml: sources[0].forge.${address.field} ${address.problem}`);
  return { forge: { ...address, tokenFile: resolve(tokenFile), allowsForks: forks } };
}
