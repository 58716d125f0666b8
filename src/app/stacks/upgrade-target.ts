// Reads the image and the mounts that an upgrade request names, from the newest commit.
import { listMounts } from '../../core/compose/project.ts';
import { listDatabases } from '../../core/databases/declared.ts';
import { RECIPES } from '../../core/databases/recipes.ts';
import {
  describeManualUpgrade,
  dropDigest,
  formatExactImage,
  formatMount,
  isDataMount,
  type UpgradeTarget,
} from '../../core/databases/upgrade.ts';
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { Fault } from '../../core/fault.ts';
import { createPin, findBuildDigest } from '../../core/images/pins.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { containsStandIn } from '../../operations/resolve/inputs/stand-ins.ts';
import { InvalidStack } from '../../operations/resolve/invalid-stack.ts';
import { getTreeDir } from '../../operations/stack-paths.ts';
import type { Call } from '../call.ts';
import { fetchFleet } from '../source.ts';
import { withoutHost } from './check.ts';

/** Fills in the fields that `given` lacks. Like `windlass check`, it needs Compose, but no controller or secrets. */
export async function readUpgradeTarget(
  parent: OperationContext,
  given: Partial<UpgradeTarget> & { readonly stack: string },
  { signal }: Call,
): Promise<UpgradeTarget> {
  const ctx = await withoutHost(parent);
  const snapshot = await fetchFleet(ctx);
  const { stacks, broken } = snapshot.fleet;
  const stack =
    stacks.get(given.stack) ??
    [...stacks.values()].find(({ name }) => getProjectName(name) === getProjectName(given.stack));
  if (!stack)
    throw new Fault(
      'NOT_FOUND',
      `stack ${given.stack} is ${broken.has(given.stack) ? 'invalid; see `windlass validate`' : 'not declared'}`,
    );
  if (stack.runtime === 'swarm') throw new Fault('USAGE', describeManualUpgrade(stack.name));
  const names = listDatabases(stack).flatMap(({ service, kind }) => (RECIPES[kind].isUpgradedByRequest ? service : []));
  if (given.service === undefined && names.length > 1)
    throw new Fault('USAGE', `choose one of ${names.join(', ')} with --service`);
  const name = given.service ?? names[0];
  if (name === undefined || !names.includes(name))
    throw new Fault(
      'USAGE',
      `commit \`databases: { ${name ?? 'SERVICE'}: postgres }\` to the stack.yaml of ${stack.name} first`,
    );
  try {
    const { stateDir } = ctx.deps.settings;
    const resolved = await ctx.resolver.resolve(stack, snapshot, signal, { closed: true, allowBlocked: true });
    const { desired } = resolved;
    const service = desired.services.find((candidate) => candidate.name === name);
    const mounts = listMounts(await resolved.project(signal), name).filter(isDataMount);
    if (!service || mounts.length === 0) throw new Fault('USAGE', 'it mounts no named volume or folder');
    const spelled = mounts.map((mount) => formatMount(mount, desired, getTreeDir(stateDir, stack.name)));
    const read = [given.image ? '' : dropDigest(service.image), ...(given.mounts ? [] : spelled)];
    if (containsStandIn(stack, read.join()))
      throw new Fault('USAGE', 'they depend on a variable that only the controller has');
    return {
      service: name,
      image: given.image ?? (await pinImage(ctx, desired, service, signal)),
      mounts: given.mounts ?? spelled,
    };
  } catch (error) {
    if (!(error instanceof Fault || error instanceof InvalidStack) || signal.aborted) throw error;
    const cure = `pass --service, --image and --mount; once the commit is held, \`windlass get ${stack.name}\` shows the whole command`;
    throw new Fault('USAGE', `cannot read the image and mounts of ${name}: ${error.message}`, {
      data: { cure },
      cause: error,
    });
  }
}

async function pinImage(
  ctx: OperationContext,
  desired: Desired,
  service: DesiredService,
  signal: AbortSignal,
): Promise<string> {
  if (service.image.includes('@')) return service.image;
  if (findBuildDigest(desired, service) !== undefined)
    throw new Fault('USAGE', 'only the controller knows the image that it builds');
  const index = await ctx.observer.observe('known');
  const local = findObservedImage(index, service.image);
  if (local) return formatExactImage(createPin(desired, service, local.id, index));
  return `${service.image}@${await ctx.deps.engine.readRegistryDigest(service.image, signal)}`;
}
