// Checks that an upgrade request names what git declares, and that the commit may be deployed.

import { listDatabases, needsUpgradeRequest } from '../../../core/databases/declared.ts';
import { dropDigest, formatMount } from '../../../core/databases/upgrade.ts';
import { findObservedImage } from '../../../core/diff/observed-index.ts';
import { Fault } from '../../../core/fault.ts';
import { createPin, findBuildDigest, getRepository, isSameReference } from '../../../core/images/pins.ts';
import type { Upgrade } from '../../../core/spec/kinds/request.ts';
import type { ImagePin } from '../../../core/state/image-pin.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { canonicalJson, sha256 } from '../../../engine/digest.ts';
import type { UpgradePlan } from '../../../state/records/restore-plan.ts';
import type { OperationContext } from '../../context.ts';
import {
  createHoldFault,
  describeCure,
  findNextImage,
  listVersionChanges,
  type VersionChange,
} from '../../databases/version-change.ts';
import { assertUnblocked } from '../../guards/find-blocker.ts';
import { pullImage } from '../../images/fetched-images.ts';
import { findCurrentHold } from '../../reconcile/current-hold.ts';
import { NO_OUTGOING_STACKS } from '../../reconcile/port-and-name-conflicts.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { planReplacement } from './plan-replacement.ts';

/** Leaves the commit out of the digest, because signing the request makes a new commit. */
export const computeUpgradeDigest = ({ target, safety, upgrade }: UpgradePlan): string =>
  sha256(canonicalJson({ target, safety, upgrade }));

/** Changes no stack, but pulls the image. Throws the Fault for which the request waits. */
export async function planUpgrade(
  parent: OperationContext,
  request: Upgrade,
  signal: AbortSignal,
): Promise<UpgradePlan> {
  const { stack, service } = request;
  const ctx = parent.forStack(stack);
  const { deps } = ctx;
  const snapshot = await readCurrentFleet(ctx);
  if (!snapshot || !deps.store.applied(stack)) throw new Fault('NOT_FOUND', `stack ${stack} is not deployed`);
  assertUnblocked(deps, 'deploy', { stack, ignoresJobs: true });
  const declared = await evaluateForUpgrade(ctx, stack, snapshot.revision.commit);
  const hold = findCurrentHold(deps, declared.stack);
  if (hold) throw new Fault('USAGE', `stack ${stack} is ${hold.kind}, and an upgrade deploys it: resume it first`);
  const database = listDatabases(declared.stack).find((candidate) => candidate.service === service);
  if (!database || !needsUpgradeRequest(database))
    throw new Fault('USAGE', `stack ${stack} does not declare \`databases: { ${service}: postgres }\``);

  const isSwarm = declared.resolved.desired.swarm !== undefined;
  const evaluated = isSwarm
    ? declared
    : await withImage(ctx, declared, service, await obtainImage(ctx, declared, request, signal));
  const change = selectChange(await listVersionChanges(deps, evaluated, { signal, mayRun: true }), service);
  if (!change.server?.mount) throw createHoldFault(deps, evaluated, change);
  const mount = formatMount(change.server.mount, evaluated.resolved.desired, getTreeDir(deps.settings.stateDir, stack));
  // The request command that Windlass suggests has secrets redacted from the path, so accept that form too.
  if (!request.mounts.includes(mount) && !request.mounts.includes(deps.redact(mount)))
    throw new Fault(
      'PLAN_STALE',
      `git puts the new files into ${mount}, which the request does not name; ${describeCure(deps, evaluated, change)}`,
    );
  return planReplacement(ctx, evaluated, change, { safety: request.safety !== 'none', signal });
}

/** Throws unless the service is the only one whose major version changes. */
export function selectChange(changes: readonly VersionChange[], service: string): VersionChange {
  const other = changes.find((change) => change.service !== service);
  if (other)
    throw new Fault('USAGE', `git also changes the major version of ${other.service}: change one database at a time`);
  if (!changes[0])
    throw new Fault('USAGE', `database ${service} needs no upgrade: its files are of no other version than the image`);
  return changes[0];
}

/**
 * Evaluates the stack at the commit. Throws if anything but the change of major version keeps it from being deployed.
 */
export async function evaluateForUpgrade(
  ctx: OperationContext,
  stack: string,
  commit: string,
): Promise<EvaluatedStack> {
  const [result] = await ctx.evaluator.evaluate(
    [stack],
    await ctx.reader.read(commit),
    await ctx.observer.observe([getProjectName(stack)]),
    { ...NO_OUTGOING_STACKS, upgrades: [stack] },
    undefined,
    { updates: 'automatic' },
  );
  if (result?.kind === 'evaluated') return result;
  if (result?.kind === 'refused') throw result.fault;
  throw new Fault('COMPOSE_INVALID', `stack ${stack} is invalid: ${result?.diagnostics[0]?.summary}`);
}

/** Gives the service the signed image, wherever its tag points by now. */
export async function withImage(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  service: string,
  pin: ImagePin,
): Promise<EvaluatedStack> {
  const { images, applied, resolved } = evaluated;
  const deployed = applied?.images?.[service];
  const isMovedTag = deployed && isSameReference(deployed.reference, pin.reference) && deployed.build === pin.build;
  const pinned = {
    pins: { ...images.pins, [service]: pin },
    updates: { ...images.updates, ...(isMovedTag && { [service]: pin }) },
  };
  return ctx.evaluator.reevaluate(
    { ...evaluated, images: { ...images, ...pinned } },
    await ctx.observer.observe([resolved.desired.project]),
  );
}

async function obtainImage(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  request: Upgrade,
  signal: AbortSignal,
): Promise<ImagePin> {
  const { desired } = evaluated.resolved;
  const service = desired.services.find(({ name }) => name === request.service);
  if (!service) throw new Fault('NOT_FOUND', `stack ${request.stack} has no service ${request.service}`);
  if (!isSameReference(service.image, service.image.includes('@') ? request.image : dropDigest(request.image)))
    throw new Fault(
      'PLAN_STALE',
      `git gives ${service.name} the image ${service.image}, and the request is for ${request.image}`,
    );
  const digest = request.image.replace(/^.*@/, '');
  const tagged = findNextImage({ ...evaluated, images: { ...evaluated.images, pins: {} } }, service);
  if (tagged?.id === digest) return tagged;

  const name = `${getRepository(service.image)}@${digest}`;
  const isFromRegistry =
    findBuildDigest(desired, service) === undefined && service.pullPolicy !== 'never' && tagged?.digest !== null;
  if (isFromRegistry && !findObservedImage(evaluated.index, name))
    await pullImage(ctx.deps, name, signal, {
      platform: (await evaluated.resolved.project(signal)).services[service.name]?.platform,
      tag: service.image,
    });
  const index = await ctx.observer.observe('known');
  const image = findObservedImage(index, name);
  if (!image)
    throw new Fault(
      'IMAGE_MISSING',
      `${service.image} on the engine is not the request's image ${digest}; \`windlass get ${request.stack}\` shows the command for a new request`,
    );
  return {
    ...createPin(desired, service, image.id, index),
    ...(tagged && tagged.id !== image.id && { staleTagId: tagged.id }),
  };
}
