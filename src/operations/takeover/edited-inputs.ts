// Finds the tracked Compose and env files that were edited in the checkout from which a project was started. A deploy
// reads them from git, so it would lose those edits.
import { join, relative, resolve } from 'node:path';
import { listProjectContainers } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { findLocalData } from '../overlay/local-data.ts';
import type { Resolution } from '../resolve/resolution.ts';
import { getProjectPath } from '../stack-paths.ts';

/** Returns repository paths. The inputs of `resolution` must have been staged. */
export async function listEditedInputs(
  { deps, stack, tracked, treeDir }: Resolution,
  index: ObservedIndex,
): Promise<readonly string[]> {
  const foreign = listProjectContainers(index, getProjectName(stack.name)).find(
    ({ workingDir }) => workingDir !== '' && !isWithin(workingDir, treeDir),
  );
  // A Swarm service does not say where it was deployed from, so the overlay is taken for its checkout.
  const root = foreign
    ? resolve(foreign.workingDir, relative(`/${getProjectPath(stack)}`, '/'))
    : deps.hostFiles.overlay;
  if (root === null) return [];
  const host = (foreign && (await deps.hostFiles.getSides())?.node) || deps.hostFiles;
  const edited: string[] = [];
  for (const { path } of stack.files.filter(({ path, mode }) => tracked.inputs.has(path) && mode !== '120000')) {
    const query = { location: join(root, path), path, files: stack.files, isWritable: true, host };
    // The old checkout may be closed to this user. The takeover is then refused without this hint.
    if ((await findLocalData(deps, query).catch(ignoreFault))?.length) edited.push(path);
  }
  return edited;
}

export const EDITED_INPUT_HELP =
  'commit the edit, or keep the file in the overlay by untracking it there with `git rm --cached` and a commit';
