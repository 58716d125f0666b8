// The resolve stage that puts the copy of a drill or rehearsal into its sandbox.

import { sandboxProject } from '../../core/render/sandbox.ts';
import { getDecryptedDir } from '../sops/plaintext.ts';
import { getTreeDir } from '../stack-paths.ts';
import { findBootTarget } from './boot-target.ts';
import { replaceScratch, type Scratch } from './inputs/scratch.ts';
import type { Resolution } from './resolution.ts';

/** `model` has the paths of the scratch copy. Throws InvalidStack if the project cannot be isolated. */
export function encloseModel(resolution: Resolution, model: string, scratch: Scratch): string {
  const { deps, stack, variant, treeDir } = resolution;
  const { text, omitted, images, obstacles } = sandboxProject(model, {
    ...variant,
    providers: variant.enclosed ?? [],
    // A later stage gives the copy its own folder for a path that leaves the repository.
    directory: scratch.root,
    isSwarm: stack.runtime === 'swarm',
  });
  const [obstacle] = obstacles;
  if (obstacle)
    throw resolution.invalid({
      code: 'HOST_ACCESS_REFUSED',
      summary: `the stack cannot be isolated: ${replaceScratch(obstacle, scratch, treeDir)}`,
      help: 'move those files into the repository',
    });
  const stagingTree = getTreeDir(deps.settings.stateDir, findBootTarget(deps, stack.name, variant));
  resolution.desiredFields = {
    ...resolution.desiredFields,
    sandbox: {
      folders: [...new Set([treeDir, stagingTree]), getDecryptedDir(deps.settings.stateDir, stack.name)],
      omitted,
      images,
      ...(variant.rehearsal && { rehearsal: { memoryBytes: variant.rehearsal.memoryBytes } }),
    },
  };
  return text;
}
