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

export async function readSettingsFile(path: string | undefined): Promise<SettingsFile | null> {
  const file = path ?? 'windlass.yaml';
  if (!existsSync(file)) {
    if (path === undefined) return null;
    throw new UsageError(`the configuration file ${file} does not exist`);
  }
  if (statSync(file).size > MAX_CONFIG_BYTES)
    throw new UsageError(`the configuration file ${file} is too large: the limit is 1 MiB`);
  const text = readFileSync(file, 'utf8');
  return { path: join(realpathSync(dirname(file)), basename(file)), text, config: await parseConfigText(file, text) };
}

/** `file` is for messages. Throws InvalidConfig. */
export async function parseConfigText(file: string, text: string): Promise<Controller> {
  const { checkText } = await import('../../core/spec/validate/check-document.ts');
  const checked = checkText('Controller', basename(file), text);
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
  const { raw, diagnostics } = checkText('Controller', basename(file), masked);
  throw new InvalidConfig(hideReceiverUrls(raw, diagnostics));
}
