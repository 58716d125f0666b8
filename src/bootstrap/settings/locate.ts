// Finds the windlass.yaml and the state directory of a command, from any folder.
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { type Flags, textFlag } from '../../cli/command.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { SettingsFile } from '../options.ts';
import { findSettingsFile, readSettingsFile } from './config-file.ts';
import { readRecord, tryReadRecord } from './record.ts';

const SYSTEM_SETTINGS = '/etc/windlass/windlass.yaml';
const SYSTEM_STATE = '/var/lib/windlass';

/**
 * The kind of command that needs the settings. A `command` uses them as the controller last did. The `controller`
 * ignores the recorded working directory if it is given a file, and resolves relative paths from its own. A `clone`
 * command works on another repository, and reads only a named file or the one in the working directory.
 */
export type SettingsUser = 'command' | 'controller' | 'clone';

export interface LocatedSettings {
  readonly file: SettingsFile | null;
  /** The file's settings, with paths that are right in the working directory. */
  readonly config: Controller | null;
  readonly stateDir: string;
  /** Set if this host seems to have settings that the command does not get. */
  readonly warning?: string;
  /** Set if this user has no settings, but root has an installation in this folder. */
  readonly rootsFolder?: string;
}

const isRoot = (): boolean => process.getuid?.() === 0;

export const getUserConfigDir = (): string => process.env['XDG_CONFIG_HOME'] || join(homedir(), '.config');

/** Where this user's service has its settings by default. */
export const getServiceSettingsPath = (): string =>
  isRoot() ? SYSTEM_SETTINGS : join(getUserConfigDir(), 'windlass', 'windlass.yaml');

export const getDefaultStateDir = (): string =>
  isRoot() ? SYSTEM_STATE : join(process.env['XDG_STATE_HOME'] || join(homedir(), '.local', 'state'), 'windlass');

export function findNamedStateDir(flags: Flags): string | undefined {
  const path = textFlag(flags, 'state') ?? (process.env['WINDLASS_STATE'] || undefined);
  // An unset variable in a script must not fall back to the state of a production controller.
  if (path === '') throw new UsageError('--state is empty: name a directory');
  return path && resolve(path);
}

export const findNamedSource = (flags: Flags): string | undefined =>
  textFlag(flags, 'source') ?? (process.env['WINDLASS_SOURCE'] || undefined);

/** Throws UsageError or InvalidConfig. */
export async function locateSettings(flags: Flags, user: SettingsUser = 'command'): Promise<LocatedSettings> {
  const named = findNamedStateDir(flags);
  const chooseStateDir = (file: SettingsFile | null): string =>
    named ?? resolve(file?.workDir ?? '/', file?.config.state ?? getDefaultStateDir());
  const own = await readSettingsFile(textFlag(flags, 'config'));
  const stateDir = chooseStateDir(own);
  if (own !== null) {
    // A relative `state` usually starts from the file's own folder.
    const candidates = user === 'command' ? [stateDir, chooseStateDir({ ...own, workDir: dirname(own.path) })] : [];
    for (const candidate of new Set(candidates)) {
      const record = tryReadRecord(candidate);
      if (record?.settingsPath === own.path) return applyFile({ ...own, workDir: record.workDir }, candidate);
    }
    return applyFile(own, stateDir);
  }
  const none = { file: null, config: null, stateDir };
  if (user === 'clone') return none;

  const record = readRecord(stateDir);
  const recorded = record?.settingsPath ? await findSettingsFile(record.settingsPath, record.workDir) : null;
  if (recorded) return applyFile(recorded, chooseStateDir(recorded));

  // The service may not have started yet, or its settings may name another state directory.
  const mayUseService = named === undefined && (user === 'command' || findNamedSource(flags) === undefined);
  const servicePath = getServiceSettingsPath();
  const service = mayUseService ? await findSettingsFile(servicePath, dirname(servicePath)) : null;
  if (service) return applyFile(service, chooseStateDir(service));
  if (record?.settingsPath)
    return { ...none, warning: `the controller's ${record.settingsPath} is gone; name its settings with --config` };
  if (!mayUseService || record !== null || isRoot()) return none;
  if (existsSync(dirname(SYSTEM_SETTINGS))) {
    const warning = `this command does not use ${SYSTEM_SETTINGS}; for that controller, run it with sudo`;
    return { ...none, warning, rootsFolder: dirname(SYSTEM_SETTINGS) };
  }
  return existsSync(SYSTEM_STATE) ? { ...none, rootsFolder: SYSTEM_STATE } : none;
}

async function applyFile(file: SettingsFile, stateDir: string): Promise<LocatedSettings> {
  if (file.workDir === process.cwd()) return { file, config: file.config, stateDir };
  const { redirectPaths } = await import('../../core/self-backup/relocate.ts');
  return { file, config: redirectPaths(file.config, file.workDir, (path) => path), stateDir };
}
