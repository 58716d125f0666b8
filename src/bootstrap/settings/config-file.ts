// Reads windlass.yaml and validates it against its schema.
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { SettingsFile } from '../options.ts';
import { checkHeartbeat } from './heartbeat.ts';
import { checkReceivers, hideReceiverUrls } from './notify.ts';
import { checkReconcileSchedule } from './schedule.ts';

const MAX_CONFIG_BYTES = 1024 * 1024;

export class InvalidConfig extends Error {
  override readonly name = 'InvalidConfig';
  readonly diagnostics: readonly unknown[];
  constructor(diagnostics: readonly unknown[]) {
    super('the controller configuration is invalid');
    this.diagnostics = diagnostics;
  }
}

export const readConfigFile = async (path: string | undefined): Promise<Controller | null> =>
  (await readSettingsFile(path))?.config ?? null;

/** Reads the named file, or else the one in the working directory. */
export async function readSettingsFile(path: string | undefined): Promise<SettingsFile | null> {
  // The working directory may be one that this user cannot read.
  if (path === undefined && !existsSync('windlass.yaml')) return null;
  const file = await findSettingsFile(path ?? 'windlass.yaml', process.cwd(), basename(path ?? 'windlass.yaml'));
  if (file === null) throw new UsageError(`the configuration file ${path} does not exist`);
  return file;
}

/** Returns null only if the file does not exist. Diagnostics call it `name`. */
export async function findSettingsFile(file: string, workDir: string, name = file): Promise<SettingsFile | null> {
  let text: string;
  try {
    if (statSync(file).size > MAX_CONFIG_BYTES)
      throw new UsageError(`the configuration file ${file} is too large: the limit is 1 MiB`);
    text = readFileSync(file, 'utf8');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return null;
    if (code === undefined) throw error;
    throw new UsageError(
      `cannot read the configuration file ${file}: ${code}\n  help     run this as the controller's user, or name another file with --config`,
    );
  }
  const path = join(realpathSync(dirname(file)), basename(file));
  return { path, workDir, text, config: await parseConfigText(name, text) };
}

/** `file` is for messages. Throws InvalidConfig. */
export async function parseConfigText(file: string, text: string): Promise<Controller> {
  const { checkText } = await import('../../core/spec/validate/check-document.ts');
  const checked = checkText('Controller', file, text);
  if (checked.value !== null) {
    const diagnostics = [
      ...checkReconcileSchedule(checked.value, checked.place),
      ...checkReceivers(checked.value, checked.place),
      ...checkHeartbeat(checked.value, checked.place),
    ];
    if (diagnostics.length > 0) throw new InvalidConfig(diagnostics);
    return checked.value;
  }
  // A diagnostic must not quote the token in a URL.
  const masked = text.replace(/(?<=https?:\/\/)[^\s/]+(?=@)/gi, (login) => login.replace(/\w/g, 'x'));
  const { raw, diagnostics } = checkText('Controller', file, masked);
  throw new InvalidConfig(hideReceiverUrls(raw, diagnostics));
}
