// Plans and executes a purge, which deletes a stack's volumes. The caller must have claimed an authorised request.

import { Fault } from '../../core/fault.ts';
import type { Purge } from '../../core/spec/kinds/request.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { LABELS } from '../../core/state/labels.ts';
import type { Observed, ObservedVolume } from '../../core/state/observed.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { canonicalJson, sha256 } from '../../engine/digest.ts';
import { clearGenerationVolumes } from '../../state/data-generations.ts';
import type { PurgePlan } from '../../state/records/request-intent.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import type { OperationContext } from '../context.ts';
import { listInventory, listUndeclared } from '../lifecycle/inventory.ts';
import { listOrphanedVolumes } from '../lifecycle/uninstall.ts';
import { deleteRequestStack, isCreatedByRequest } from '../reconcile/request-stacks.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';

export const purgeDigest = (plan: PurgePlan): string =>
  sha256(canonicalJson({ operation: 'purge', stack: plan.stack, volumes: plan.volumes }));

export type PurgePlanResult =
  | { readonly kind: 'plan'; readonly plan: PurgePlan }
  /** The request stays pending, and its approvals are not consumed. */
  | { readonly kind: 'wait'; readonly why: string };

type VolumeSelection =
  | { readonly kind: 'names'; readonly names: ReadonlySet<string>; readonly observed: Observed }
  | { readonly kind: 'wait'; readonly why: string };

/** Resolves the request's volume names, regardless of whether the volumes are in use. Changes nothing. */
export async function resolvePurgeVolumes(ctx: OperationContext, request: Purge): Promise<VolumeSelection> {
  const { deps, observer } = ctx.forStack(request.stack);
  const { observed } = await observer.observe('known');
  const { stack } = request;
  const orphaned = new Set(
    listOrphanedVolumes(deps).flatMap((orphan) => (orphan.stack === stack ? [orphan.volume] : [])),
  );
  const stackVolumes = observed.volumes.filter(
    (volume) => volume.project === getProjectName(stack) || orphaned.has(volume.name),
  );
  const names = new Set<string>();
  for (const requestedName of request.volumes === 'all' ? stackVolumes.map((volume) => volume.name) : request.volumes) {
    const matches = matchVolumes(requestedName, stackVolumes);
    // Keep the request pending. Otherwise a typo would consume it and leave the data in place.
    if (matches.length === 0)
      return {
        kind: 'wait',
        why: describeUnknownVolume(
          requestedName,
          stack,
          stackVolumes,
          observed.volumes.some((volume) => volume.name === requestedName),
        ),
      };
    const [first] = matches;
    if (matches.some((volume) => volume.key !== first?.key))
      return {
        kind: 'wait',
        why: `${requestedName} is ambiguous: it is the name of one volume of stack ${stack} and the Compose key of another: ${formatVolumes(matches)}`,
      };
    for (const { name } of matches) names.add(name);
  }
  if (names.size === 0) return { kind: 'wait', why: `stack ${stack} has no volumes on the engine` };
  return { kind: 'names', names, observed };
}

/** Plans the purge without changing anything. The request waits while a container uses one of the volumes. */
export async function planPurge(ctx: OperationContext, request: Purge, signal: AbortSignal): Promise<PurgePlanResult> {
  const { deps } = ctx.forStack(request.stack);
  if (!deps.payloads) throw new Fault('USAGE', 'cannot purge: volume access is not available on this engine');
  const selection = await resolvePurgeVolumes(ctx, request);
  if (selection.kind === 'wait') return selection;
  const { stack } = request;
  const { names, observed } = selection;
  for (const container of observed.containers) {
    // A command that crashed or lost its connection leaves its helper container behind. The purge removes it.
    const owner = container.labels[LABELS.helperOwner];
    if (owner !== undefined && deps.settings.hasEnded(owner)) continue;
    const used = container.mounts.find((mount) => mount.kind === 'volume' && names.has(mount.name));
    if (used) {
      const fleet = container.project === getProjectName(stack) ? await loadValidFleet(ctx) : null;
      const isPruneCandidate =
        fleet !== null && listUndeclared(fleet, listInventory(deps)).some((candidate) => candidate.stack === stack);
      const nextStep = isPruneCandidate ? `run \`windlass prune ${stack}\`` : 'remove the stack from the fleet';
      return { kind: 'wait', why: `volume ${used.name} is in use by container ${container.name}: ${nextStep} first` };
    }
  }
  const volumes: { name: string; createdAt: string }[] = [];
  for (const name of [...names].sort()) {
    const volume = await deps.payloads.inspectVolume(name, signal);
    if (volume) volumes.push({ name, createdAt: volume.createdAt });
  }
  return { kind: 'plan', plan: { stack, volumes } };
}

/** Matches volumes by Docker name or by Compose key. A key matches every generation that restores have created. */
const matchVolumes = (requestedName: string, stackVolumes: readonly ObservedVolume[]): readonly ObservedVolume[] =>
  stackVolumes.filter((volume) => volume.name === requestedName || volume.key === requestedName);

const formatVolumes = (volumes: readonly ObservedVolume[]): string =>
  volumes
    .map(({ name, key }) => (key === '' || key === name ? name : `${key} (${name})`))
    .sort()
    .join(', ');

function describeUnknownVolume(
  requestedName: string,
  stack: string,
  stackVolumes: readonly ObservedVolume[],
  isForeign: boolean,
): string {
  if (isForeign) return `volume ${requestedName} does not belong to stack ${stack}`;
  const available =
    stackVolumes.length === 0 ? 'it has no volumes on the engine' : `its volumes are ${formatVolumes(stackVolumes)}`;
  return `stack ${stack} has no volume ${requestedName}; ${available}`;
}

/**
 * Removes the planned volumes and returns their names. It is safe to repeat after a crash: a volume with the same name
 * but a different creation time is never removed.
 */
export async function purge(
  parent: OperationContext,
  plan: PurgePlan,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const ctx = parent.forStack(plan.stack);
  const { payloads, settings, state } = ctx.deps;
  if (!payloads) throw new Fault('USAGE', 'cannot purge: volume access is not available on this engine');
  await payloads.removeStaleHelpers(settings.hasEnded, signal);
  for (const { name, createdAt } of plan.volumes) {
    signal.throwIfAborted();
    const volume = await payloads.inspectVolume(name, signal);
    if (volume !== null && volume.createdAt !== createdAt)
      throw new Fault('PLAN_STALE', `cannot purge volume ${name}: it was recreated after the purge was approved`, {
        data: { volume: name },
      });
    if (volume !== null) await payloads.removeVolume(name, signal);
    state.volume.orphaned.delete(toVolumeKey(plan.stack, name));
    state.volume.retained.delete(toVolumeKey(plan.stack, name));
  }
  await clearPurgedStack(ctx, plan.stack);
  return plan.volumes.map((volume) => volume.name);
}

/**
 * Deletes the state of an undeclared stack once it has no containers or volumes, so that it is not redeployed empty.
 */
async function clearPurgedStack(ctx: OperationContext, stack: string): Promise<void> {
  const { deps } = ctx;
  const { state } = deps;
  const fleet = await loadValidFleet(ctx);
  if (fleet === null || fleet.stacks.has(stack) || fleet.broken.has(stack)) return;
  const record = listInventory(deps).find((entry) => entry.stack === stack);
  const project = record?.project ?? getProjectName(stack);
  const { observed } = await ctx.observer.observe('known');
  if ([...observed.containers, ...observed.volumes].some((resource) => resource.project === project)) return;
  if (record === undefined) clearGenerationVolumes(state, stack);
  else if (isCreatedByRequest(state, record)) deleteRequestStack(state, stack, true);
}

/** Returns null if the fleet is unreadable or has errors, because its declared stacks are then unknown. */
async function loadValidFleet(ctx: OperationContext): Promise<LoadedFleet | null> {
  const live = await readCurrentFleet(ctx).catch(() => null);
  const isValid = live?.fleet.diagnostics.every((diagnostic) => diagnostic.severity !== 'error');
  return live !== null && isValid === true ? live.fleet : null;
}
