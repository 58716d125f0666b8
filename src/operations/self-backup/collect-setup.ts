// Collects what configures the controller outside its databases: settings, variables, keys and the files of stacks.
import { dirname, join, resolve } from 'node:path';
import { ignoreCodes } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { SavedFiles, SavedSetup, Variables } from '../../core/self-backup/contents.ts';
import { listNamedFiles, listNamedPaths } from '../../core/self-backup/named-paths.ts';
import { ENVIRONMENT_FILE, listVariableFiles } from '../../core/self-backup/variables.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { getHostPath } from '../../core/storage/location.ts';
import { listDefinedUses } from '../../core/storage/stack-uses.ts';
import type { FileRoot, Installation } from '../../ports/installation.ts';
import type { Envelope } from '../../ports/vault.ts';
import { listInventory } from '../../state/inventory.ts';
import type { Dependencies } from '../dependencies.ts';
import { isInNodeOverlay } from '../overlay/paths.ts';

export type BackupDependencies = Dependencies & { readonly installation: Installation; readonly envelope: Envelope };

/** Whether the controller can back itself up, which it cannot with simulated dependencies. */
export const canBackUp = (deps: Dependencies): deps is BackupDependencies =>
  deps.installation !== undefined && deps.envelope !== undefined;

/** Variables that were recorded with an earlier age key count as none, until the controller records them again. */
export async function readRecordedVariables({ state, envelope }: BackupDependencies): Promise<Variables> {
  const sealed = state.controller.variables.get();
  const text = sealed && (await envelope.open(sealed).catch(ignoreCodes('VAULT_KEY_WRONG')));
  return text ? (JSON.parse(text) as Variables) : {};
}

/**
 * Stores the controller's environment variables in the state, encrypted. Backups take them from there, because a
 * command in a shell lacks the service's variables. Only the running controller knows them all, and may `replace` them.
 */
export async function recordVariables(deps: BackupDependencies, mode: 'replace' | 'add'): Promise<void> {
  const { installation, envelope, state } = deps;
  const own = installation.readVariables((await installation.readSettings()).config);
  const recorded = await readRecordedVariables(deps);
  const text = JSON.stringify(mode === 'replace' ? own : { ...recorded, ...own });
  if (text === JSON.stringify(recorded)) return;
  state.controller.variables.put(await envelope.seal([await envelope.recipient()], text));
}

/** Lists the keys, and the files that the settings and variables name. */
export function listCredentialRoots(
  { installation: { layout, keyFiles } }: BackupDependencies,
  config: Controller | null,
  variables: Variables,
): readonly FileRoot[] {
  const environment = layout.settingsPath === null ? [] : [join(dirname(layout.settingsPath), ENVIRONMENT_FILE)];
  return [
    ...[...keyFiles, ...environment].map((path) => ({ path, isOptional: true as const })),
    ...[...listNamedFiles(listNamedPaths(config), layout.workDir), ...listVariableFiles(variables)].map((path) => ({
      path,
    })),
  ];
}

/** Lists the secrets folder, and the files outside git that stacks read on the controller's host. */
export async function listStackRoots(deps: BackupDependencies, config: Controller | null): Promise<FileRoot[]> {
  const { installation, state } = deps;
  const { overlay, workDir } = installation.layout;
  const secrets = config?.secrets?.directory === undefined ? [] : [resolve(workDir, config.secrets.directory)];
  const envFolders = (config?.envFileDirectories ?? []).map((folder) => resolve(workDir, folder));
  const within = [...(overlay === null ? [] : [overlay]), ...secrets, ...envFolders];
  const { inputs, mounts, written } = listUsedPaths(deps);
  const isData = (path: string): boolean => written.some((other) => isWithin(path, other) || isWithin(other, path));
  const inUse = [...inputs, ...mounts.filter((path) => !isData(path))].filter((path) =>
    within.some((folder) => isWithin(path, folder)),
  );
  // Keep the paths of earlier backups too. A stack that waits for its data, or runs from an archive, does not name its
  // host files, but needs them again later.
  const earlier: string[] = [];
  for (const path of state.controller.savedPaths.get() ?? [])
    if (!inUse.includes(path) && !written.some((other) => isWithin(other, path)) && (await installation.exists(path)))
      earlier.push(path);
  const paths = [...new Set([...inUse, ...earlier])];
  state.controller.savedPaths.put(paths.toSorted());
  // Mounted folders come last, so that they cannot use up the backup's size limit before an env file is saved.
  const ordered = paths.toSorted((a, b) => Number(mounts.includes(a)) - Number(mounts.includes(b)) || (a < b ? -1 : 1));
  return [...secrets, ...ordered].map((path) => ({ path, within }));
}

function listUsedPaths(deps: BackupDependencies) {
  const [inputs, mounts, written]: [string[], string[], string[]] = [[], [], []];
  for (const { stack, desired } of listInventory(deps)) {
    const { hostFiles } = deps.nodePorts?.get(getNodeName(stack)) ?? deps;
    const { hostFiles: read = [], absoluteFiles = [] } = deps.state.stack.resolveMetadata.get(stack) ?? {};
    const files = getNodeName(stack) === LOCAL_NODE ? [...read, ...absoluteFiles] : read;
    inputs.push(...files.flatMap(({ path }) => (isInNodeOverlay(hostFiles, path) ? [] : path)));
    const { overlay } = desired;
    if (!overlay || hostFiles.isOverlayOnNode) continue;
    mounts.push(...overlay.paths.map((path) => resolve(overlay.directory, path)));
    written.push(
      ...listDefinedUses(desired).flatMap(({ location, isWritable }) => (isWritable && getHostPath(location)) || []),
    );
  }
  return { inputs, mounts, written };
}

export function describeSetup(
  { installation, source }: BackupDependencies,
  settingsText: string,
  variables: Variables,
  files: SavedFiles,
): SavedSetup {
  const { url, ref } = source.spec;
  return { ...installation.layout, settingsText, source: url === '' ? null : { url, ref }, variables, ...files };
}
