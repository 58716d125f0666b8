// Works out what a partial restore does to the deployed stack. It reads no payload, so it also serves the signers.

import type { Manifest, ParsedArchive } from '../../../core/archive/manifest.ts';
import type { ComposeProject } from '../../../core/compose/project.ts';
import { Fault } from '../../../core/fault.ts';
import { withDependencies } from '../../../core/render/only-services.ts';
import type { ReplacedData } from '../../../core/request/discard.ts';
import type { PartialRestoreFacts } from '../../../core/request/partial-restore.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { getLocationName } from '../../../ports/data-mover.ts';
import type { RestoreRequest } from '../../../state/records/restore-plan.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { listServices } from '../../backup/capture/live-mounts.ts';
import { type NextBackup, planNextBackup } from '../../backup/capture/plan-capture.ts';
import type { OperationContext } from '../../context.ts';
import { isOneShot } from '../../lifecycle/restart-watch.ts';
import { InvalidStack } from '../../resolve/invalid-stack.ts';
import { assertMatchingArchive } from '../plan/check-archive.ts';
import { chooseParts } from './choose-parts.ts';
import { assertSameMajors, isDeployedVersion } from './compare-versions.ts';
import { type Choice, type NarrowedArchive, narrowArchive } from './narrow-archive.ts';
import { liesInside, listNames, listStackParts, type StackPart } from './stack-parts.ts';

export type StackArchive = Pick<RestoreRequest, 'stack' | 'archive'>;

export interface DeployedParts {
  readonly archive: ParsedArchive;
  readonly applied: Applied;
  readonly next: NextBackup;
  readonly parts: readonly StackPart[];
}

export interface PartsReview extends DeployedParts, Choice, NarrowedArchive {
  readonly model: ComposeProject;
  /** The services that write the chosen data. */
  readonly writers: readonly string[];
  readonly facts: PartialRestoreFacts;
}

/** Throws NOT_FOUND if the archived stack is not deployed. */
export async function readDeployedParts(
  ctx: OperationContext,
  request: StackArchive,
  signal: AbortSignal,
): Promise<DeployedParts> {
  const { stack } = request;
  const archive = await readArchive(requireArchiveTools(ctx.deps).archives, request.archive);
  assertMatchingArchive(ctx.deps, request, archive.manifest);
  const applied = ctx.deps.store.applied(stack);
  if (!applied)
    throw new Fault('NOT_FOUND', `cannot restore a part of ${stack}: it is not deployed; restore it without --only`);
  const next = await planNextBackup(ctx, stack, { purpose: 'safety' }, signal).catch(refuseInvalidVersion);
  return { archive, applied, next, parts: listStackParts(next.capture.locations, archive.manifest) };
}

function refuseInvalidVersion(error: unknown): never {
  if (!(error instanceof InvalidStack)) throw error;
  throw new Fault('COMPOSE_INVALID', `cannot read the deployed version: ${error.message}`, { cause: error });
}

/** Throws NOT_FOUND or USAGE if the named parts cannot be restored from this archive. */
export async function reviewParts(
  parent: OperationContext,
  request: StackArchive,
  names: readonly string[],
  signal: AbortSignal,
): Promise<PartsReview> {
  const ctx = parent.forStack(request.stack);
  const deployed = await readDeployedParts(ctx, request, signal);
  const whole = deployed.archive.manifest;
  const { applied, next, parts } = deployed;
  const chosen = chooseParts(parts, names);
  const model = await next.subject.resolved.project(signal);
  const narrowed = narrowArchive(whole, { parts, chosen }, next, model);
  const writers = [...new Set(chosen.flatMap((part) => part.writers))];
  await assertSameMajors(ctx, applied, whole, writers, signal);

  const affected = listAffectedServices(applied, model, { parts, chosen });
  const isSameVersion = await isDeployedVersion(ctx, applied, whole);
  const phases = ['pre_restore', 'post_restore', ...(isSameVersion ? [] : ['pre_update', 'post_update'])];
  const staying = parts.filter((part) => !chosen.includes(part) && part.writers.length > 0);
  const oneShots = isSameVersion ? [] : listDueOneShots(applied, parts, affected);
  const facts: PartialRestoreFacts = {
    madeAtMs: whole.madeAtMs,
    restored: listNames(chosen),
    staying: listNames(staying),
    stopped: affected.filter((service) => !isOneShot(applied, service)),
    isSameVersion,
    oneShots,
    exposed: listNames(staying.filter((part) => part.writers.some((service) => oneShots.includes(service)))),
    skippedHooks: phases.filter((phase) => next.subject.stack.hooks[phase]?.length),
  };
  return { ...deployed, ...narrowed, chosen, model, writers, facts };
}

/** Lists the services that can reach the chosen data, and those that depend on them. Swarm has no dependencies. */
function listAffectedServices(
  { desired }: Applied,
  model: ComposeProject,
  { parts, chosen }: Choice,
): readonly string[] {
  const overlapping = parts.filter((part) =>
    chosen.some((other) => other === part || liesInside(part, other) || liesInside(other, part)),
  );
  const users = listServices(overlapping.flatMap(({ data }) => data.mounts));
  return desired.services
    .map(({ name }) => name)
    .filter((name) => (desired.swarm ? [name] : withDependencies(model, [name])).some((used) => users.includes(used)));
}

/**
 * Lists the one-shots that may have to migrate the chosen data. One without data or dependencies of its own counts too,
 * because nothing shows which server it works on.
 */
function listDueOneShots(
  applied: Applied,
  parts: readonly StackPart[],
  affected: readonly string[],
): readonly string[] {
  return applied.desired.services.flatMap(({ name, dependsOn, replicas }) => {
    const hasDependencies = dependsOn.length > 0 && !applied.desired.swarm;
    const isUnattached = !hasDependencies && parts.every(({ writers }) => !writers.includes(name));
    return replicas > 0 && isOneShot(applied, name) && (affected.includes(name) || isUnattached) ? name : [];
  });
}

/** Returns the manifest with only the payloads of which something replaces live data. */
export const toReplacingManifest = ({ manifest, chosen }: PartsReview): Manifest => ({
  ...manifest,
  payloads: manifest.payloads.filter((payload) => chosen.some(({ archived }) => archived?.payload === payload)),
});

/** Lists the live volumes and folders that the restore replaces. */
export const listChosenData = ({ chosen }: Choice): readonly ReplacedData[] =>
  chosen
    .filter((part) => !chosen.some((outer) => liesInside(part, outer)))
    .map(({ path, data: { source, capture } }) => ({
      kind: path === null ? 'volume' : 'folder',
      name: capture ? getLocationName(capture.source) : source,
    }));
