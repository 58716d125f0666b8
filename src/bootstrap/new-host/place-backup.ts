// Puts a backup of the controller in place. It replaces no file of the host, and the state database comes last: once
// that exists, everything else does.
import { constants, existsSync, linkSync, readFileSync, rmSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fsyncDirectory } from '../../adapters/files/fsync-directory.ts';
import { withHostFolder } from '../../adapters/files/host-folders.ts';
import { placeFile, placeFolder } from '../../adapters/files/saved-files.ts';
import { loadDump } from '../../adapters/sqlite/dump.ts';
import { STORE_SCHEMA } from '../../adapters/sqlite/schema.ts';
import { openStore } from '../../adapters/sqlite/store.ts';
import { VAULT_SCHEMA } from '../../adapters/vault/embedded.ts';
import { isWithin } from '../../core/paths.ts';
import type { RecoveryKit, SavedSetup, Variables } from '../../core/self-backup/contents.ts';
import { compareRanks } from '../../core/self-backup/entry.ts';
import { type NewLayout, type Relocated, relocateSetup } from '../../core/self-backup/relocate.ts';
import { ENVIRONMENT_FILE, formatEnvironment, parseEnvironment } from '../../core/self-backup/variables.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { getHostPath } from '../../core/storage/location.ts';
import { listDefinedUses } from '../../core/storage/stack-uses.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { FoundBackup } from '../../operations/self-backup/find-backup.ts';
import { digestKitPart } from '../../operations/self-backup/kit.ts';
import { getStacksDir } from '../../operations/stack-paths.ts';
import { listInventory, type StoredState } from '../../state/inventory.ts';
import { State } from '../../state/state.ts';
import { parseConfigText } from '../settings/config-file.ts';
import { describeOpenFolders, prepareFolders } from './created-folders.ts';

export interface Placement {
  readonly kit: RecoveryKit;
  readonly found: FoundBackup;
  readonly layout: NewLayout;
  readonly keepsSettings: boolean;
  readonly scratchDir: string;
  readonly nowMs: number;
}

export const getEnvironmentFile = (settingsPath: string): string => join(dirname(settingsPath), ENVIRONMENT_FILE);

export const readEnvironmentFile = (path: string): Variables =>
  existsSync(path) ? parseEnvironment(readFileSync(path, 'utf8')) : {};

export function withState<T>(directory: string, use: (stored: StoredState) => T): T {
  const store = openStore({ directory });
  try {
    return use({ store, state: new State(store) });
  } finally {
    store.close();
  }
}

export const isOlderThanKit = ({ entry }: FoundBackup, kit: RecoveryKit): boolean => compareRanks(entry, kit) < 0;

/**
 * Merges the settings, files and variables that the kit and the controller's backup have saved. The newer of the two
 * wins, and the older adds what the newer lacks.
 */
export async function mergeSetups({ kit, found, layout }: Pick<Placement, 'kit' | 'found' | 'layout'>) {
  const relocate = async (setup: SavedSetup): Promise<Relocated> =>
    relocateSetup(setup, await parseConfigText('windlass.yaml', setup.settingsText), layout);
  const [ofKit, ofBackup] = [await relocate(kit), await relocate(found.backup)];
  const [older, newer] = isOlderThanKit(found, kit) ? [ofBackup, ofKit] : [ofKit, ofBackup];
  const files = [...new Map([...older.files, ...newer.files].map((file) => [file.path, file])).values()];
  return {
    settingsText: newer.settingsText,
    files,
    folders: { ...older.folders, ...newer.folders },
    omitted: ofBackup.omitted.filter(({ path }) => !files.some((file) => file.path === path)),
    variables: { ...older.variables, ...newer.variables },
  } satisfies Relocated;
}

/**
 * Writes the backup's files and databases to this host, and returns warnings. `beforeWriting` is called after all
 * checks have passed, just before the first file is put in place.
 */
export async function placeBackup(placement: Placement, beforeWriting: () => void): Promise<readonly string[]> {
  const { found, layout, scratchDir, kit } = placement;
  const { settingsPath, stateDir, workDir, overlay } = layout;
  const setup = await mergeSetups(placement);
  const existing = existsSync(settingsPath) ? readFileSync(settingsPath, 'utf8') : null;
  const isKnown = [null, setup.settingsText, found.backup.settingsText].includes(existing);
  if (!isKnown && !placement.keepsSettings)
    throw new UsageError(
      `${settingsPath} exists, and differs from the settings of the lost controller; nothing was changed\n  help     move it away, or pass --keep-settings to use it instead`,
    );
  prepareDatabases(placement);

  beforeWriting();
  const warnings = setup.omitted.map(({ path, problem }) => `${path} was not backed up: it ${problem}`);
  const prepare = prepareFolders(stateDir, setup.folders);
  for (const folder of [workDir, dirname(settingsPath)]) await placeFolder(folder, prepare);
  if (overlay !== null)
    await placeFolder(
      overlay,
      prepareFolders(stateDir, { ...describeOpenFolders(dirname(overlay)), ...setup.folders }),
    );
  const environmentFile = getEnvironmentFile(settingsPath);
  for (const file of setup.files)
    if (!(await placeFile(file, prepare)) && file.path !== environmentFile)
      warnings.push(`${file.path} exists, and was kept although the backup has another`);
  const createPrivate = (path: string, text: string): Promise<boolean> => {
    const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
    return placeFile({ path, base64: Buffer.from(text).toString('base64'), mode: 0o600, ...owner }, prepare);
  };
  const known = readEnvironmentFile(environmentFile);
  const missing = Object.entries(setup.variables).flatMap(([name, value]) =>
    Object.hasOwn(known, name) ? [] : [[name, process.env[name] || value]],
  );
  const lines = formatEnvironment(Object.fromEntries(missing));
  if (lines !== '' && !(await createPrivate(environmentFile, lines)))
    await appendVariables(dirname(environmentFile), lines);
  await createPrivate(settingsPath, setup.settingsText);
  if (setup.variables['WINDLASS_AGE_KEY'] === undefined && !setup.files.some(({ base64 }) => holdsKey(base64, kit)))
    await createPrivate(join(stateDir, 'age.key'), `${kit.ageKey}\n`);

  // Only an interrupted bootstrap can have left a vault here, perhaps from an older backup.
  rmSync(join(stateDir, 'vault.db'), { force: true });
  for (const name of found.backup.vault ? ['vault.db', 'windlass.db'] : ['windlass.db']) {
    linkSync(join(scratchDir, name), join(stateDir, name));
    rmSync(join(scratchDir, name));
    fsyncDirectory(stateDir);
  }
  return warnings;
}

function appendVariables(folder: string, lines: string): Promise<void> {
  return withHostFolder(folder, null, async ({ handle, address }) => {
    // In the folder of another user, a link could send the secrets anywhere.
    const isOwn = (await handle.stat()).uid === process.getuid?.();
    const flag = constants.O_WRONLY | constants.O_APPEND | (isOwn ? 0 : constants.O_NOFOLLOW);
    await appendFile(join(address, ENVIRONMENT_FILE), `\n${lines}`, { flag, flush: true });
  });
}

const holdsKey = (base64: string, { ageKey }: RecoveryKit): boolean => Buffer.from(base64, 'base64').includes(ageKey);

function prepareDatabases({ found, layout, scratchDir: directory, kit, nowMs }: Placement): void {
  const { backup, entry } = found;
  if (backup.vault) loadDump({ directory, name: 'vault.db', schema: VAULT_SCHEMA }, backup.vault);
  loadDump({ directory, name: 'windlass.db', schema: STORE_SCHEMA }, backup.state);
  withState(directory, (stored) => {
    assertMountsStay(stored, backup.stateDir, layout.stateDir);
    const { selfBackup, bootstrap, overlay } = stored.state.controller;
    // A controller stops when it finds a backup of a higher generation. The current time goes into the generation, so
    // that if one backup is restored twice, the later controller stops the earlier.
    const generation = Math.max(found.generation + 1, kit.generation + 1, Math.floor(nowMs));
    selfBackup.put({ id: kit.controller, generation, settingsPath: layout.settingsPath, workDir: layout.workDir });
    const { requestStacks = [], heldStacks = [], builtImages = [] } = bootstrap.get() ?? {};
    bootstrap.put({
      backupAtMs: entry.madeAtMs,
      keyDigest: digestKitPart(kit.ageKey, kit.ageKey),
      formerStateDir: backup.stateDir,
      uncheckedNodes: null,
      requestStacks,
      heldStacks,
      builtImages,
      outcomes: backup.outcomes ?? [],
    });
    if (layout.overlay !== null) overlay.put({ location: layout.overlay, inode: '' });
  });
}

/**
 * Refuses a new path for the state directory if a stack on a remote node mounts files below the former path. Such a
 * node keeps the data of relative mounts under the same path as the controller's state directory.
 */
function assertMountsStay(stored: StoredState, former: string, stateDir: string): void {
  if (former === stateDir) return;
  const bound = listInventory(stored).find(({ stack, desired }) => {
    const paths = [
      ...listDefinedUses(desired).flatMap(({ location }) => getHostPath(location) ?? []),
      ...desired.services.flatMap(({ mounts }) => mounts.map(({ source }) => source)),
    ];
    return getNodeName(stack) !== LOCAL_NODE && paths.some((path) => isWithin(path, getStacksDir(former)));
  });
  if (bound)
    throw new UsageError(
      `${bound.stack} mounts files below ${former} on its node, so the state directory must keep that path\n  help     pass --state ${former}`,
    );
}
