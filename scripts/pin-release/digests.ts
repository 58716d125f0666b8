// Computes the pinned digests with a release's own sources and simulator.
import { join } from 'node:path';
import {
  computeArchiveDigest,
  computeDeployDigests,
  type Modules,
  SECOND_FLEET,
} from '../../test/compat/digest-inputs.ts';
import { POSTGRES } from '../../test/integration/app-images/postgres-images.ts';
import { exec, IS_SMALL, isRecorded, ROOT } from './installation.ts';

/** These paths are those of the release, not of this checkout. */
const MODULE_PATHS = [
  'src/adapters/archive/directory/dir-store.ts',
  'src/bootstrap/package-files.ts',
  'src/operations/context.ts',
  'src/operations/restore/plan/plan-restore.ts',
  'test/cli/fake-terminal.ts',
  'test/sim/restore-world.ts',
];

/** `restores` maps the target of each restore to the archived stack, and `archives` each stack to its archive. */
export async function computeDigests(
  checkout: string,
  store: string,
  archives: Readonly<Record<string, string>>,
  restores: Readonly<Record<string, string>>,
): Promise<object> {
  const loaded = await Promise.all(MODULE_PATHS.map((path) => import(join(checkout, path))));
  const modules: Modules = Object.assign({}, ...loaded);
  const images = ['windlass-test/busybox:1', ...(IS_SMALL ? [] : [`${POSTGRES}:15`])];
  const imageIds = (await exec(ROOT, 'docker', ['image', 'inspect', '--format', '{{.Id}}', ...images])).split('\n');
  const planned = [];
  for (const [target, stack] of Object.entries(restores)) {
    if (!isRecorded(stack)) continue;
    const request = { stack, target, archive: archives[stack]!, imageIds };
    planned.push({ ...request, digest: await computeArchiveDigest(modules, store, request) });
  }
  return {
    restores: planned,
    deploy: await computeDeployDigests(modules, SECOND_FLEET),
    correctedDeploy: await computeDeployDigests(modules, SECOND_FLEET, (bundled) => bundled),
  };
}
