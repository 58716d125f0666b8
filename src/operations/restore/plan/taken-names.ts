// Decides which `container_name` settings a stack must drop when it is restored beside its original, which still uses
// those names.
import { findMisleadingName } from '../../../core/render/dropped-names.ts';
import type { Applied } from '../../../core/state/applied.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import type { RestoreRequest } from '../../../state/records/restore-plan.ts';
import type { Dependencies } from '../../dependencies.ts';

/**
 * Returns the deployed stack beside which the restored one will run, or null. It is null for a drill, which uses no
 * container names, and for a move, which leaves no original behind.
 */
function findOriginal({ store }: Dependencies, request: RestoreRequest): Applied | null {
  const { stack, target = stack, enclosed, isMove } = request;
  const isBeside = target !== stack && getNodeName(target) === getNodeName(stack) && !enclosed && !isMove;
  return isBeside ? store.applied(stack) : null;
}

/**
 * Lists the container names that the restored stack must not use. If the archived stack was itself a copy, the names
 * that it dropped stay dropped, because its archive has the Compose files of its original.
 */
export function listTakenNames(deps: Dependencies, request: RestoreRequest): readonly string[] {
  const { stack, target = stack } = request;
  if (request.enclosed || getNodeName(target) !== getNodeName(stack)) return [];
  const revision = deps.store.applied(stack)?.revision;
  const inherited = (revision && deps.state.archive.syntheticCommits.get(revision)?.takenNames) || [];
  const services = findOriginal(deps, request)?.desired.services ?? [];
  return [...new Set([...inherited, ...services.flatMap(({ containerName }) => containerName ?? [])])];
}

/** Returns the lines for the plan, or why the copy cannot run. */
export function reviewDroppedNames(
  deps: Dependencies,
  request: RestoreRequest,
  copy: Desired,
): { readonly lines: readonly string[]; readonly obstacle: string | null } {
  const original = findOriginal(deps, request)?.desired;
  if (!original) return { lines: [], obstacle: null };
  const unnamed = original.services.filter(
    ({ name, containerName }) =>
      containerName !== null && copy.services.find((service) => service.name === name)?.containerName === null,
  );
  const names = unnamed.map(({ name }) => name);
  const shared = original.networks.filter(({ name }) => copy.networks.some((network) => network.name === name));
  return {
    lines: unnamed.map(
      ({ name, containerName }) => `${name} runs without its container_name ${containerName}, until it follows git`,
    ),
    obstacle: findMisleadingName({ ...original, networks: shared }, names),
  };
}
