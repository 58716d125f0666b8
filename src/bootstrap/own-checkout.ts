// Recognises the checkout that is the overlay of this host's controller. Only there do untracked files count: a `.env`
// in any other clone never reaches a deploy.
import { realpath } from 'node:fs/promises';
import { resolve } from 'node:path';
import { readFromDisk } from '../adapters/files/disk-calls.ts';
import type { Flags } from '../cli/command.ts';
import type { LoadedSettings } from './settings/load.ts';
import { locateSettings } from './settings/locate.ts';
import { findControllerOverlay } from './settings/nodes.ts';
import { findEnclosingClone } from './settings/source.ts';

/** Adds where the controller reads host files, if the source is its overlay and the settings name no other. */
export async function withOwnOverlay(flags: Flags, settings: LoadedSettings): Promise<LoadedSettings> {
  const { source } = settings;
  if (settings.overlay !== undefined || !source?.url.startsWith('/')) return settings;
  try {
    const { config, stateDir } = await locateSettings(flags);
    const overlay = findControllerOverlay(config) ?? (await peekOverlay(stateDir));
    if (overlay === undefined) return settings;
    if ((await followLinks(overlay)) !== (await followLinks(findEnclosingClone(source.url)))) return settings;
    const envFileDirectories = (config?.envFileDirectories ?? []).map((directory) => resolve(directory));
    return { ...settings, overlay: resolve(overlay), envFileDirectories };
  } catch {
    // The controller's files may be invalid or belong to another user. A clone can be checked without them.
    return settings;
  }
}

async function peekOverlay(stateDir: string): Promise<string | undefined> {
  const { peekValue } = await import('../adapters/sqlite/store.ts');
  return (peekValue(stateDir, 'overlay') as { readonly location: string } | undefined)?.location;
}

const followLinks = (path: string): Promise<string> => readFromDisk(path, () => realpath(path));
