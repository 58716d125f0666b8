// Lists what a rehearsal does not exercise.
import { hasFullFirstBoot } from '../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../core/archive/manifest.ts';
import { listArchiveGaps } from '../../core/archive/wholeness.ts';
import {
  describeAction,
  findContainerJob,
  flattenActions,
  type HookAction,
  isHttpAction,
} from '../../core/hook/action.ts';
import { findJobEscape } from '../../core/hook/confine-job.ts';
import { isWithin } from '../../core/paths.ts';
import { renderHooks } from '../../core/render/hooks.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Neighbour } from '../links/neighbours.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { Revision } from './copy-commit.ts';

const MAX_NAMED = 8;
const REHEARSED_PHASES = ['pre_update', 'post_update', 'post_deployed', 'test'] as const;

export const listActions = ({ stack, snapshot }: Revision, phase: (typeof REHEARSED_PHASES)[number]) =>
  flattenActions(renderHooks(stack, snapshot.fleet.stacks, phase).actions);

/** Says why another stack has no copy, and what would give it one. `failure` is the error of its restore. */
export function describeAbsence({ stack, use, isDeclared }: Neighbour, failure: string | undefined): string {
  if (failure !== undefined) return `the copy of stack ${stack} does not come up: ${failure}`;
  if (use !== 'apart') return `stack ${stack} has no usable archive: run \`windlass backup ${stack}\``;
  return `stack ${stack} is not copied: ${isDeclared ? 'it shares no network with this one' : 'add it to `dependsOn`'}`;
}

/**
 * Explains a rehearsal's copy that does not start: says which access to the host it was denied, and what would help.
 */
export function explainIsolation(taken: readonly string[]): string {
  const more = taken.length > MAX_NAMED ? [`and ${taken.length - MAX_NAMED} more`] : [];
  const named = [...taken.slice(0, MAX_NAMED), ...more].join('; ');
  return [
    `The copy has no way out of its networks${named && `, and differs in this: ${named}`}.`,
    'To give it a file or folder, list that in `backup.hostPaths` and `archives.hostRoots`, and back up.',
    'A stack that needs the host itself can use `safeUpdates: when-possible`',
  ].join(' ');
}

/** Lists the host access that the sandbox has taken from a copy's services and from the jobs of its update. */
export function listOmittedAccess(version: Revision): readonly string[] {
  const { desired } = version.resolved;
  const actions = REHEARSED_PHASES.flatMap((phase) => listActions(version, phase));
  return [...(desired.sandbox?.omitted ?? []), ...actions.flatMap((action) => listJobEscapes(desired, action))];
}

/** Lists the mounts that the sandbox has taken from the action, if that is a job. */
export function listJobEscapes(desired: Desired, action: HookAction): readonly string[] {
  const { name, volumes } = findContainerJob(action) ?? {};
  return (volumes ?? [])
    .flatMap((volume) => findJobEscape(desired, volume) ?? [])
    .map((access) => `job ${name} ${access}`);
}

/** Lists what the rehearsal does not exercise. `update` is the evaluation of the live stack, not of its copy. */
export function listGaps(update: EvaluatedStack, manifest: Manifest): readonly string[] {
  const { resolved, leftBehind = [] } = update;
  const copied = [
    ...manifest.payloads.map(({ name }) => name),
    ...resolved.hostFiles.flatMap(({ repositoryPath }) => repositoryPath ?? []),
  ];
  return [
    ...listArchiveGaps(manifest).map(
      ({ kind, detail }) => `${kind === 'changed' ? 'in' : 'not in'} the archive: ${detail}`,
    ),
    ...manifest.volumes
      .filter(({ payload, external }) => payload === null && !external && !hasFullFirstBoot(manifest))
      .map(({ key }) => `volume ${key} is not in the archive, so it starts empty`),
    ...(manifest.mounts ?? [])
      .filter(({ type, status }) => type === 'project-path' && status === 'excluded')
      .map(({ service, target }) => `${target} of ${service} is not in the archive, so it has only the files from git`),
    ...(resolved.desired.overlay?.paths ?? [])
      .filter((path) => !copied.some((name) => isWithin(path, name)))
      .map((path) => `${path} has only the files from git, not those of the overlay`),
    ...leftBehind.map(({ message }) => message),
    ...REHEARSED_PHASES.flatMap((phase) =>
      listActions(update, phase)
        .filter(isHttpAction)
        .map((action) => `${phase}: ${describeAction(action)} is skipped`),
    ),
    ...(listActions(update, 'test').every(isHttpAction) ? ['no `test` hook checks the result'] : []),
    ...(resolved.desired.services.some(({ ports }) => ports.length > 0) ? ['the copy publishes no port'] : []),
  ];
}
