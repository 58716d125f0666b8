// Opens a restored controller as its service would: in its folder, and with its variables.
import type { Call } from '../../app/call.ts';
import { type Flags, type OpenedApp, textFlag } from '../../cli/command.ts';
import type { NewLayout } from '../../core/self-backup/relocate.ts';
import { openApp } from '../open-app.ts';
import { resolveAddress } from '../settings/source.ts';
import { getEnvironmentFile, readEnvironmentFile } from './place-backup.ts';

interface OpenedController extends Pick<OpenedApp, 'app' | 'close'> {
  /** The flags with which the user has overridden the restored settings. */
  readonly overrides: Readonly<Record<string, string>>;
  /** The flags that load the restored settings, with the overrides. */
  readonly settingsFlags: Flags;
}

/** This process keeps the controller's working directory and variables until the result is closed. */
export async function openRestored(
  flags: Flags,
  { settingsPath, workDir, stateDir }: Omit<NewLayout, 'overlay'>,
  { note }: Call,
): Promise<OpenedController> {
  const [source, host] = [textFlag(flags, 'source'), textFlag(flags, 'host')];
  const overrides = { ...(source && { source: resolveAddress(source) }), ...(host && { host }) };
  const settingsFlags = { ...overrides, ref: flags['ref'], config: settingsPath };
  const variables = readEnvironmentFile(getEnvironmentFile(settingsPath));
  const added = Object.entries(variables).filter(([name]) => !process.env[name]);
  const startDir = process.cwd();
  const leave = (): void => {
    process.chdir(startDir);
    for (const [name] of added) delete process.env[name];
  };
  try {
    Object.assign(process.env, Object.fromEntries(added));
    process.chdir(workDir);
    const { app, close } = await openApp({ ...settingsFlags, state: stateDir }, 'source', true, note, true);
    return { app, overrides, settingsFlags, close: () => close().finally(leave) };
  } catch (error) {
    leave();
    throw error;
  }
}
