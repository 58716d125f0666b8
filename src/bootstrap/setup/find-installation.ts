// Finds the settings and the state that `windlass setup` continues, or chooses their places.
import { existsSync } from 'node:fs';
import { dirname, isAbsolute, join, relative, resolve } from 'node:path';
import type { FoundInstallation } from '../../app/setup/setup-host.ts';
import { type Flags, textFlag } from '../../cli/command.ts';
import { isWithin } from '../../core/paths.ts';
import { listNamedPaths } from '../../core/self-backup/named-paths.ts';
import { editYaml } from '../../core/spec/edit-yaml.ts';
import { UsageError } from '../../core/usage-error.ts';
import { storedOverlay } from '../../operations/overlay/setting.ts';
import type { Clone } from '../../ports/clone.ts';
import { withState } from '../new-host/place-backup.ts';
import { assertBootstrapFinished } from '../new-host/unfinished.ts';
import type { SettingsFile } from '../options.ts';
import { findNamedStateDir, getDefaultStateDir, getServiceSettingsPath, locateSettings } from '../settings/locate.ts';

export async function findInstallation(flags: Flags, clone: Clone | null, home: string): Promise<FoundInstallation> {
  const [named, namedState] = [textFlag(flags, 'config'), findNamedStateDir(flags)];
  const wanted = resolve(named ?? getServiceSettingsPath());
  let located = named !== undefined && !existsSync(wanted) ? null : await locateSettings(flags);
  if (!located?.file && existsSync(wanted)) located = await locateSettings({ ...flags, config: wanted });
  const file = located?.file ?? null;
  let stateDir = located?.stateDir ?? namedState ?? getDefaultStateDir();

  // A user who has run `windlass apply` without sudo has the state in their home directory. That state is used if this
  // checkout has its last accepted commit.
  if (namedState === undefined && file?.config.state === undefined && readState(stateDir).accepted === null) {
    const personal = join(home, '.local/state/windlass');
    const { accepted } = readState(personal);
    if (accepted !== null && (await clone?.object(accepted))) stateDir = personal;
  }
  const { accepted, ...remembered } = readState(stateDir);
  const state = { ...remembered, stateDir, isUsed: accepted !== null };

  const settingsPath = file?.path ?? wanted;
  if (clone !== null && isWithin(settingsPath, clone.folder))
    return { ...state, ...(await planMove(settingsPath, file, clone)) };
  const workDir = file && listRelativePaths(file).length > 0 ? file.workDir : dirname(settingsPath);
  return { ...state, settingsPath, workDir, text: file?.text, movedFrom: null };
}

function readState(stateDir: string) {
  assertBootstrapFinished(stateDir);
  if (!existsSync(join(stateDir, 'windlass.db')))
    return { accepted: null, overlay: null, kitPath: null, kitRecipients: [] };
  return withState(stateDir, ({ state }) => ({
    accepted: state.source.acceptedCommits.get(state.source.lastSpec.get()?.name ?? 'main'),
    overlay: storedOverlay(state),
    kitPath: state.controller.kit.get()?.path ?? null,
    kitRecipients: state.controller.kit.get()?.recipients ?? [],
  }));
}

const listRelativePaths = ({ config }: SettingsFile) => listNamedPaths(config).filter(({ path }) => !isAbsolute(path));

/**
 * Plans to move a windlass.yaml out of the checkout, because the anchor and the credentials must be where a commit can
 * neither change nor publish them.
 */
async function planMove(path: string, file: SettingsFile | null, clone: Clone) {
  const settingsPath = getServiceSettingsPath();
  const { commit } = await clone.head();
  const isTracked = commit !== null && (await clone.file(commit, relative(clone.folder, path))) !== null;
  if (file === null || isTracked || existsSync(settingsPath))
    throw new UsageError(
      `the service cannot use ${path}, which is in the checkout\n  help     move its settings to ${settingsPath}, or name a file elsewhere with --config`,
    );
  const edits = listRelativePaths(file).map((named) => ({
    path: named.keys,
    value: resolve(file.workDir, named.path),
  }));
  return { settingsPath, workDir: dirname(settingsPath), text: editYaml(path, file.text, edits), movedFrom: path };
}
