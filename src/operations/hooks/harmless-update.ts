// Recognises the updates that cannot affect a stack's data, and so need neither a rehearsal nor a backup.

import type { Change } from '../../core/diff/change.ts';
import { findCommand, findContainerJob, flattenActions, type HookAction } from '../../core/hook/action.ts';
import { isSameDefinition } from '../../core/render/desired-digest.ts';
import { renderHooks } from '../../core/render/hooks.ts';
import { getUnlabelledHash } from '../../core/render/unlabelled-hash.ts';
import type { Attempt } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import { hasImageUpdates } from '../images/stack-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { computeHooksDigest } from './hooks-digest.ts';

/** Why a container is replaced or restarted when its labels change, or those of a service that it follows. */
const RELABEL_CAUSES: readonly Change['cause'][] = ['definition-changed', 'parent-recreated', 'dependency-anew'];

/**
 * Whether the update only changes labels, or hands new files to containers that keep running, and its hooks have
 * nothing new to run.
 */
export function isHarmlessUpdate(evaluated: EvaluatedStack, attempt: Attempt | null): boolean {
  const { stack, snapshot, applied, resolved, diff, images } = evaluated;
  if (!applied || attempt?.touched || hasImageUpdates(images)) return false;
  const restarts = diff.changes.filter(({ repair }) => repair !== 'signal');
  // A service that is not pinned to an exact image follows its tag, which may have moved. On Swarm, only an image from
  // a registry can be pinned, so a service that was not pinned before counts as unchanged.
  const keepsImage = (service: string): boolean =>
    images.pins[service] !== undefined || (resolved.desired.swarm !== undefined && !applied.images?.[service]);
  if (!restarts.every(({ cause, service }) => RELABEL_CAUSES.includes(cause) && keepsImage(service))) return false;
  const commands = (['pre_update', 'post_update', 'post_deployed'] as const)
    .flatMap((phase) => flattenActions(renderHooks(stack, snapshot.fleet.stacks, phase).actions))
    .filter(findCommand);
  // A hook, or a service that starts again, may read a file that the running service ignores, such as a migration.
  const reloads = commands.length + restarts.length > 0 ? ['signal'] : ['signal', 'ignore'];
  const describe = ({ services, owners }: Desired): string =>
    JSON.stringify([
      owners,
      services.map(({ name, build, mounts }) => [
        name,
        build?.digest,
        mounts.filter(({ onChange }) => !reloads.includes(onChange.kind)),
      ]),
    ]);
  if (describe(applied.desired) !== describe(resolved.desired)) return false;
  const differsOnlyInLabels = resolved.desired.services.every((service, index) => {
    const before = applied.desired.services[index]!;
    return isSameDefinition(before, service) || getUnlabelledHash(before) === getUnlabelledHash(service);
  });
  if (!differsOnlyInLabels) return false;
  const hasOwnInputs = (action: HookAction): boolean => {
    const { service = null, volumes } = findContainerJob(action) ?? {};
    const isUnplanned = service !== null && !resolved.desired.services.some(({ name }) => name === service);
    return isUnplanned || volumes?.some((volume) => volume.startsWith('.')) === true;
  };
  return commands.length === 0 || (applied.hooks === computeHooksDigest(stack) && !commands.some(hasOwnInputs));
}
