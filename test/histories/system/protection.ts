// The settings of `windlass protect`: which histories have them, and how they get into each later commit.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseDocument } from 'yaml';
import type { Repository } from './repository.ts';
import type { Windlass } from './windlass.ts';

/** Values by their dotted keys, as `protect -o json` lists them. */
export type Settings = Readonly<Record<string, unknown>>;

/**
 * Seven seeds in a row are plain, and the next seven are protected. The seed's parity would not do, because it also picks
 * the start, so that half of the starts would never be protected.
 */
export const isProtectedSeed = (seed: number): boolean => Math.floor(seed / 7) % 2 === 1;

/** Runs `protect` in the repository, and returns what it wrote to the stack's file. The caller commits. */
export async function runProtect(windlass: Windlass, repository: Repository, stackFolder: string): Promise<Settings> {
  return (await protectStacks(windlass, repository))(stackFolder);
}

/** Like `runProtect`, for several stacks. The result finds the settings of a stack by its folder. */
export async function protectStacks(windlass: Windlass, repository: Repository): Promise<(folder: string) => Settings> {
  const output = await windlass.runOnHostIn(repository.path, 'protect', '--yes', '-o', 'json');
  const changes: { path: string; settings: Settings }[] = JSON.parse(output).changes;
  const findSettings = (file: string): Settings => {
    const change = changes.find(({ path }) => path === file);
    if (!change) throw new Error(`protect has not written ${file}:\n${output}`);
    return postpone(change.settings);
  };
  const fleetFile = join(repository.path, 'fleet.yaml');
  const fleet = parseDocument(readFileSync(fleetFile, 'utf8'));
  for (const [key, value] of Object.entries(findSettings('fleet.yaml'))) fleet.setIn(key.split('.'), value);
  // Like the schedules, the first backup must not start in the middle of a history. Version 0.4.0 takes none, and
  // refuses the setting.
  const version = await windlass.runIn(repository.path, '--version');
  if (version.trim() !== 'windlass 0.4.0') fleet.setIn(['defaults', 'firstBackupAfter'], '12h');
  writeFileSync(fleetFile, fleet.toString());
  return (folder) => findSettings(`${folder}/stack.yaml`);
}

/** Adds the settings to the text of a stack.yaml. Like `protect`, it keeps those that the file has. */
export function addSettings(text: string, settings: Settings): string {
  const document = parseDocument(text);
  for (const [key, value] of Object.entries(settings))
    if (!document.hasIn(key.split('.'))) document.setIn(key.split('.'), value);
  return document.toString({ lineWidth: 0 });
}

/** Moves the schedules half a day away, so that the clock starts no backup or drill in the middle of a history. */
function postpone(settings: Settings): Settings {
  const hour = (new Date().getUTCHours() + 12) % 24;
  const move = (cron: string): string => cron.replace(/ \d+ /, ` ${hour} `);
  const moved = { ...settings };
  for (const [key, value] of Object.entries(settings)) {
    if (key.endsWith('.schedule')) moved[key] = move(value as string);
    if (key.endsWith('.drill')) moved[key] = { schedule: move((value as { schedule: string }).schedule) };
  }
  return moved;
}
