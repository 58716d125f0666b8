// Works out what a partial restore does to the deployed stack. It reads no payload, so it also serves the signers.

import type { Manifest, ParsedArchive } from '../../../core/archive/manifest.ts';
import type { ComposeProject } from '../../../core/compose/project.ts';
import { isOneShot } from '../../../core/diff/one-shots.ts';
import { Fault } from '../../../core/fault.ts';
import { withDependencies } from '../../../core/render/only-services.ts';
import type { ReplacedData } from '../../../core/request/discard.ts';
import type { PartialRestoreFacts } from '../../../core/request/partial-restore.ts';
import type { Restore } from '../../../core/spec/kinds/request.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { getLocationName } from '../../../ports/data-mover.ts';
import type { RestoreRequest } from '../../../state/records/restore-plan.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { listServices } from '../../backup/capture/live-mounts.ts';
import { type NextBackup, planNextBackup } from '../../backup/capture/plan-capture.ts';
import type { OperationContext } from '../../context.ts';
import { InvalidStack } from '../../resolve/invalid-stack.ts';
import { assertMatchingArchive } from '../plan/check-archive.ts';
import { chooseHooks } from './choose-hooks.ts';
import { chooseParts } from './choose-parts.ts';
import { assertSameMajors, isDeployedVersion } from './compare-versions.ts';
import { findExposedData, listDueHooks, listDueOneShots, listEarlyServices } from './due-work.ts';
import { type Choice, type NarrowedArchive, narrowArchive } from './narrow-archive.ts';
import { liesInside, listNames, listStackParts, type StackPart } from './stack-parts.ts';

export type StackArchive = Pick<RestoreRequest, 'stack' | 'archive' | 'safety'> & Pick<Restore, 'hooks'>;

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
  /** The staying parts that the safety archive holds too. */
  readonly exposed: readonly StackPart[];
  /** The services that `pre_update` needs. */
  readonly earlyServices: readonly string[];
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
  await assertSameMajors(ctx, applied, whole, writers, 'restore the whole stack', signal);

  const affected = listAffectedServices(applied, model, { parts, chosen });
  const isSameVersion = await isDeployedVersion(ctx, applied, whole);
  const choice = { parts, chosen, applied, model, subject: next.subject };
  const declared = listDueHooks(next.subject, isSameVersion);
  const survey = { ...choice, ctx, payloads: next.payloads, signal };
  const { hooks, reached, skippedActions, undecidedActions } = await chooseHooks(survey, declared, request.hooks);
  const staying = parts.filter((part) => !chosen.includes(part) && part.writers.length > 0);
  const oneShots = isSameVersion ? [] : listDueOneShots(choice, affected);
  const writable = findExposedData(choice, oneShots, hooks, reached);
  const exposed = await selectArchivable(ctx, request, writable.parts, signal);
  const facts: PartialRestoreFacts = {
    madeAtMs: whole.madeAtMs,
    restored: listNames(chosen),
    staying: listNames(staying),
    stopped: affected.filter((service) => !isOneShot(applied, service)),
    isSameVersion,
    oneShots,
    hooks: hooks.map(({ phase, actions }) => ({ phase, actions: actions.map(({ name }) => ctx.deps.redact(name)) })),
    exposed: listNames(exposed),
    stoppedForArchive: [...new Set(exposed.flatMap((part) => part.writers))].filter(
      (service) => !affected.includes(service) && !isOneShot(applied, service),
    ),
    unarchived: [...listNames(writable.parts.filter((part) => !exposed.includes(part))), ...writable.jobMounts],
    skippedHooks: (request.hooks ?? 'skip') === 'skip' ? declared.map(({ phase }) => phase) : [],
    skippedActions,
    undecidedActions,
  };
  return {
    ...deployed,
    ...narrowed,
    chosen,
    model,
    writers,
    exposed,
    earlyServices: listEarlyServices(choice, hooks),
    facts,
  };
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

/** Selects the exposed parts that the safety archive can read. */
async function selectArchivable(
  ctx: OperationContext,
  { stack, safety, hooks }: StackArchive,
  exposed: readonly StackPart[],
  signal: AbortSignal,
): Promise<readonly StackPart[]> {
  // The signers of a request without `hooks` were not told that further services stop for the safety archive.
  if (exposed.length === 0 || safety === 'none' || hooks === undefined) return [];
  const only = exposed.map(({ name, data: { source } }) => ({ name, source }));
  const { capture } = await planNextBackup(ctx, stack, { purpose: 'safety', isCold: true, only }, signal);
  return exposed.filter(({ data }) => capture.only?.some(({ source }) => source === data.source));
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
