// Maps the paths of a lost installation to those of its successor, and rewrites its settings to match.
import { dirname, join, resolve } from 'node:path';
import { isWithin } from '../paths.ts';
import { editYaml, type YamlEdit } from '../spec/edit-yaml.ts';
import type { Controller } from '../spec/kinds/controller.ts';
import type { Layout, SavedFiles, SavedSetup, Variables } from './contents.ts';
import { listNamedPaths } from './named-paths.ts';
import { namesPath } from './variables.ts';

export interface NewLayout extends Layout {
  readonly settingsPath: string;
}

export interface Relocated extends SavedFiles {
  readonly settingsText: string;
  readonly variables: Variables;
}

/** The service finds this state directory without a setting. */
const SERVICE_STATE_DIR = '/var/lib/windlass';

/**
 * Chooses where the restored controller keeps its files. A path that `chosen` does not set stays as it was. If the lost
 * controller had no windlass.yaml, the new one goes into `currentDir`.
 */
export function planLayout(
  old: Layout,
  chosen: { readonly [Key in 'settingsPath' | 'stateDir' | 'overlay']?: string | undefined },
  currentDir: string,
): NewLayout {
  const settingsPath = chosen.settingsPath ?? old.settingsPath ?? join(currentDir, 'windlass.yaml');
  const isMoved = old.settingsPath === null || dirname(settingsPath) !== dirname(old.settingsPath);
  return {
    settingsPath,
    workDir: isMoved ? dirname(settingsPath) : old.workDir,
    stateDir: chosen.stateDir ?? old.stateDir,
    overlay: chosen.overlay ?? old.overlay,
  };
}

type Move = readonly [from: string | null, to: string | null];

/**
 * Returns where a path is after the folders have moved. If several of them contain the path, the deepest one decides.
 */
function movePath(path: string, moves: readonly Move[]): string {
  const [[from, to] = ['', '']] = moves
    .flatMap(([from, to]) => (from !== null && to !== null && isWithin(path, from) ? [[from, to] as const] : []))
    .sort(([a], [b]) => b.length - a.length);
  return to + path.slice(from.length);
}

/** `config` is the parsed `settingsText`. The text stays as it is if nothing has to change. */
export function relocateSetup(setup: SavedSetup, config: Controller, layout: NewLayout): Relocated {
  const places: readonly Move[] = [
    [setup.stateDir, layout.stateDir],
    [setup.overlay, layout.overlay],
    // The folders of env files stay where they are, because Compose files name them by their absolute path.
    ...(config.envFileDirectories ?? []).map(
      (folder): Move => [resolve(setup.workDir, folder), resolve(setup.workDir, folder)],
    ),
  ];
  const moves = [...places, [setup.settingsPath && dirname(setup.settingsPath), dirname(layout.settingsPath)] as const];
  const moveFile = (path: string): string => movePath(path, moves);

  const edits = listNamedPaths(config).flatMap(({ keys, path, kind }): YamlEdit[] => {
    const moved = movePath(resolve(setup.workDir, path), kind === 'place' ? places : moves);
    // A flag may have overridden the setting.
    const wanted = keys.join() === 'state' ? layout.stateDir : moved;
    return wanted === resolve(layout.workDir, path) ? [] : [{ path: keys, value: wanted }];
  });
  if (config.state === undefined && layout.stateDir !== SERVICE_STATE_DIR)
    edits.push({ path: ['state'], value: layout.stateDir });
  if (config.sources === undefined && setup.source !== null) {
    const { url, ref } = setup.source;
    edits.push({ path: ['sources'], value: [ref === '' ? { url } : { url, ref }] });
  }
  return {
    settingsText: editYaml('windlass.yaml', setup.settingsText, edits),
    files: setup.files.map((file) => ({ ...file, path: moveFile(file.path) })),
    folders: Object.fromEntries(Object.entries(setup.folders).map(([path, folder]) => [moveFile(path), folder])),
    omitted: setup.omitted
      .filter(({ path }) => !setup.files.some((file) => isWithin(file.path, path)))
      .map((file) => ({ ...file, path: moveFile(file.path) })),
    variables: Object.fromEntries(
      Object.entries(setup.variables).map(([name, value]) => [name, namesPath(name, value) ? moveFile(value) : value]),
    ),
  };
}

/**
 * Returns the settings with every path made absolute. `locate` may replace the path of a file, such as a credential,
 * with that of a temporary copy.
 */
export function redirectPaths(config: Controller, workDir: string, locate: (file: string) => string): Controller {
  const copy = structuredClone(config);
  for (const { keys, path, kind } of listNamedPaths(config)) {
    const parent = keys.slice(0, -1).reduce<object>((value, key) => Reflect.get(value, key), copy);
    Reflect.set(parent, keys.at(-1) ?? '', kind === 'file' ? locate(resolve(workDir, path)) : resolve(workDir, path));
  }
  return copy;
}
