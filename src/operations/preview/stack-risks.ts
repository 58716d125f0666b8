// Finds the risks that `windlass plan` and the plan of a pull request have in common.

import { parseEscapedProject } from '../../core/compose/project.ts';
import { listHostAccess } from '../../core/host-access/compose-access.ts';
import { describeHostAccess } from '../../core/host-access/host-access.ts';
import { listJobAccess } from '../../core/host-access/job-access.ts';
import { type Risk, toRisks } from '../../core/plan/review.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired } from '../../core/state/desired.ts';
import { formatLocation } from '../../core/storage/location.ts';
import type { LeftBehind } from '../../core/storage/record.ts';
import { listDefinedUses } from '../../core/storage/stack-uses.ts';
import type { Dependencies } from '../dependencies.ts';
import { listContainerJobs } from '../mounted-files/stack-mounts.ts';
import { getDecryptedDir } from '../sops/plaintext.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { getTreeDir } from '../stack-paths.ts';

export interface ModelRevision {
  readonly stack: LoadedStack;
  readonly snapshot: FleetSnapshot;
  readonly desired: Desired;
  readonly modelText: string;
}

/** Describes each way in which the services, builds and jobs reach the host. */
export function listAccess({ stateDir }: Dependencies['settings'], revision: ModelRevision): readonly string[] {
  const { stack, project, projectDir, overlay } = revision.desired;
  const folders = [getTreeDir(stateDir, stack), getDecryptedDir(stateDir, stack)];
  if (overlay) folders.push(`${overlay.directory}/${overlay.projectPath}`.replace(/\/$/, ''));
  return [
    ...listHostAccess(parseEscapedProject(revision.modelText), { project, folders }),
    ...listJobAccess(listContainerJobs(revision), projectDir, { project, folders }),
  ].map(describeHostAccess);
}

/** Lists the host access that is new in `after`. Making an existing mount read-only does not count as new access. */
export const listAccessRisks = (before: readonly string[], after: readonly string[]): readonly Risk[] =>
  toRisks(
    'access',
    after.filter((access) => !before.includes(access) && !before.includes(access.replace(' reads ', ' mounts '))),
  );

export const listDataRisks = (entries: readonly Pick<LeftBehind, 'kind' | 'service' | 'location'>[]): readonly Risk[] =>
  toRisks(
    'data',
    entries.map(
      ({ kind, service, location }) =>
        `${formatLocation(location)} of ${service}${kind === 'deleted' ? ', which Swarm deletes' : ''}`,
    ),
  );

export function listRemovalRisks(desired: Desired): readonly Risk[] {
  const names = [
    ...new Set(listDefinedUses(desired).flatMap(({ service, isWritable }) => (isWritable ? service : []))),
  ];
  return toRisks('data', names.length === 0 ? [] : [`the data of ${names.join(', ')}, which is no longer backed up`]);
}
