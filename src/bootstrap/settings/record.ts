// The record of the settings with which a controller last started. It is a plain file in the state directory, because
// commands need it before they open the state.
import { createHash } from 'node:crypto';
import { readFileSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Fault, getErrorMessage } from '../../core/fault.ts';
import { asMap, parseJson } from '../../core/json.ts';
import { ENVIRONMENT_FILE } from '../../core/self-backup/variables.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { SettingsFile } from '../options.ts';

export interface SettingsRecord {
  readonly stateDir: string;
  /** The controller's process. */
  readonly owner: string;
  /** Null if the controller had no windlass.yaml. */
  readonly settingsPath: string | null;
  readonly workDir: string;
  /** The address of its HTTP server. */
  readonly listen: string | null;
  /** A digest of the value of each top-level key, so that editing a comment in the file does not count as a change. */
  readonly digests: Readonly<Record<string, string>>;
}

export const getRecordPath = (stateDir: string): string => join(stateDir, 'settings.json');

export const createRecord = (
  stateDir: string,
  file: SettingsFile | undefined,
  controller: Pick<SettingsRecord, 'owner' | 'listen'>,
): SettingsRecord => ({
  ...controller,
  stateDir: realpathSync(stateDir),
  settingsPath: file?.path ?? null,
  workDir: file?.workDir ?? stateDir,
  digests: digestSettings(file),
});

/**
 * Returns null if there is no record, or if it was written for another path. A copied state directory must not use the
 * archive stores and notification receivers of the original.
 */
export function readRecord(stateDir: string): SettingsRecord | null {
  const path = getRecordPath(stateDir);
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch (error) {
    if (['ENOENT', 'ENOTDIR'].includes((error as NodeJS.ErrnoException).code ?? '')) return null;
    throw new Fault('FILES_FAILED', `cannot read the state directory: ${getErrorMessage(error)}`, { cause: error });
  }
  const record = asMap(parseJson(text));
  const texts = [record['stateDir'], record['workDir'], record['settingsPath'] === null ? '' : record['settingsPath']];
  if (texts.some((value) => typeof value !== 'string') || !record['digests'])
    throw new UsageError(
      `${path} is damaged\n  help     delete it and restart the controller, or name windlass.yaml with --config`,
    );
  return record['stateDir'] === realpathSync(stateDir) ? (record as unknown as SettingsRecord) : null;
}

/** Like `readRecord`, but also returns null if the record cannot be read. */
export function tryReadRecord(stateDir: string): SettingsRecord | null {
  try {
    return readRecord(stateDir);
  } catch {
    return null;
  }
}

export function listChangedSettings({ digests }: SettingsRecord, file: SettingsFile | undefined): readonly string[] {
  const current = digestSettings(file);
  return Object.keys({ ...digests, ...current }).filter((key) => digests[key] !== current[key]);
}

function digestSettings(file: SettingsFile | undefined): SettingsRecord['digests'] {
  const parts = file ? { ...file.config, 'the environment file': readEnvironmentText(file) } : {};
  const digest = (value: unknown): string => createHash('sha256').update(JSON.stringify(value)).digest('hex');
  return Object.fromEntries(Object.entries(parts).map(([key, value]) => [key, digest(value)]));
}

function readEnvironmentText({ path }: SettingsFile): string {
  try {
    return readFileSync(join(dirname(path), ENVIRONMENT_FILE), 'utf8');
  } catch {
    // The file is optional, and systemd may read it for a user who cannot.
    return '';
  }
}
