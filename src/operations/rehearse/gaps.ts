// Lists what a rehearsal does not exercise, and tells whether its archive has anything to run on.
import { hasFullFirstBoot } from '../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../core/archive/manifest.ts';
import { describeUncoveredData } from '../../core/archive/partial.ts';
import { describeAction, flattenActions, isHttpAction } from '../../core/hook/action.ts';
import { findJobEscape } from '../../core/hook/confine-job.ts';
import { isWithin } from '../../core/paths.ts';
import { renderHooks } from '../../core/render/hooks.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { Revision } from './copy-commit.ts';

const REHEARSED_PHASES = ['pre_update', 'post_update', 'post_deployed', 'test'] as const;

/** The tar of an empty volume has one entry, its root. */
const isEmpty = ({ contentBytes, entries }: Manifest['payloads'][number]): boolean =>
  contentBytes === undefined ? entries.count <= 1 : contentBytes === 0;

/** Says why the archive gives the update no data to run on, or returns null. */
export function explainMissingData({ payloads, databases }: Manifest): string | null {
  if (databases?.some(({ tables }) => tables.length > 0)) return null;
  if (payloads.length === 0) return 'the archive holds no volume or folder';
  return payloads.every(isEmpty) ? 'all volumes and folders in the archive are empty' : null;
}

/** Lists the host access that the sandbox has taken from a copy's services and from the jobs of its update. */
export function listOmittedAccess({ stack, snapshot, resolved: { desired } }: Revision): readonly string[] {
  const jobs = REHEARSED_PHASES.flatMap((phase) =>
    flattenActions(renderHooks(stack, snapshot.fleet.stacks, phase).actions).flatMap((action) =>
      action.kind === 'job' && action.job.context === 'container' ? action.job : [],
    ),
  );
  return [
    ...(desired.sandbox?.omitted ?? []),
    ...jobs.flatMap(({ name, volumes }) =>
      (volumes ?? [])
        .flatMap((volume) => findJobEscape(desired, volume) ?? [])
        .map((access) => `job ${name} ${access}`),
    ),
  ];
}

/** `update` is that of the live stack. */
export function listGaps(update: EvaluatedStack, manifest: Manifest): readonly string[] {
  const { stack, snapshot, resolved, leftBehind = [] } = update;
  const listActions = (phase: (typeof REHEARSED_PHASES)[number]) =>
    flattenActions(renderHooks(stack, snapshot.fleet.stacks, phase).actions);
  const copied = [
    ...manifest.payloads.map(({ name }) => name),
    ...resolved.hostFiles.flatMap(({ repositoryPath }) => repositoryPath ?? []),
  ];
  return [
    ...describeUncoveredData(manifest).map((detail) => `not in the archive: ${detail}`),
    ...manifest.volumes
      .filter(({ payload, external }) => payload === null && !external && !hasFullFirstBoot(manifest))
      .map(({ key }) => `volume ${key} is not in the archive, so it starts empty`),
    ...(resolved.desired.overlay?.paths ?? [])
      .filter((path) => !copied.some((name) => isWithin(path, name)))
      .map((path) => `${path} has only the files from git, not those of the overlay`),
    ...leftBehind.map(({ message }) => message),
    ...REHEARSED_PHASES.flatMap((phase) =>
      listActions(phase)
        .filter(isHttpAction)
        .map((action) => `${phase}: ${describeAction(action)} is skipped`),
    ),
    ...(listActions('test').every(isHttpAction) ? ['no `test` hook checks the result'] : []),
    ...(resolved.desired.services.some(({ ports }) => ports.length > 0) ? ['no port is published'] : []),
  ];
}
