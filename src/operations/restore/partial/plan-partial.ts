// Plans a partial restore, which replaces only the chosen volumes and folders, and keeps the deployed version.

import { relative } from 'node:path';
import { formatRestoreCaveat, listCaveats } from '../../../core/archive/caveats.ts';
import { isWithin } from '../../../core/paths.ts';
import { describePartialRestore } from '../../../core/request/partial-restore.ts';
import { toFolderKey } from '../../../core/swarm/volume-placement.ts';
import type {
  PartialPayload,
  PartialRestore,
  RestorePlan,
  RestoreRequest,
  StagedFolder,
  StayingData,
} from '../../../state/records/restore-plan.ts';
import { listLostFiles } from '../../archive/read-absolute-files.ts';
import type { OperationContext } from '../../context.ts';
import { findUnrecordedUpgrade } from '../../databases/version-change.ts';
import type { Dependencies } from '../../dependencies.ts';
import { evaluateWithImages } from '../deploy-restored.ts';
import { isPathPayload, toTreePath, withInnerMounts } from '../plan/archived-paths.ts';
import { checkBackup } from '../plan/backup-needs.ts';
import { assertStageable } from '../plan/check-archive.ts';
import { assertSpace, listStagedData, listStagingNeeds } from '../plan/free-space.ts';
import { reviewSharing } from '../plan/other-owners.ts';
import { allocateStaging, toGeneration } from '../plan/plan-staging.ts';
import { readDeployedEffects } from '../plan/stack-effects.ts';
import { checkSwitch } from '../plan/switch-checks.ts';
import { toSafetyBackup } from '../safety/take-safety-archive.ts';
import { assertStoppableUsers, openRestoreContext } from '../swarm/restore-context.ts';
import { planRestorePlacement, type RestorePlacement } from '../swarm/restore-placement.ts';
import { findBootConflict } from './boot-conflict.ts';
import { toExactName } from './choose-parts.ts';
import { buildDeployedCommit } from './deployed-commit.ts';
import {
  listChosenData,
  type PartsReview,
  reviewParts,
  type StackArchive,
  toReplacingManifest,
} from './review-parts.ts';
import { findWaitingValues, withRunningSecrets } from './running-secrets.ts';
import { liesInside, type StackPart } from './stack-parts.ts';
import { planFileRecords } from './tracked-files.ts';

export type PartialRequest = StackArchive &
  Pick<RestoreRequest, 'replay'> & {
    readonly only: readonly string[];
    readonly stays?: readonly string[];
  };

export type PartialPlanResult =
  | { readonly kind: 'plan'; readonly plan: RestorePlan }
  /** The request is valid but cannot run yet. */
  | { readonly kind: 'wait'; readonly why: string };

/**
 * Changes nothing. Unlike `planRestore`, it does not verify the archive, which would read all of its data. The chosen
 * data is verified as it is unpacked, before it replaces anything.
 */
export async function planPartialRestore(
  parent: OperationContext,
  request: PartialRequest,
  signal: AbortSignal,
): Promise<PartialPlanResult> {
  const { stack } = request;
  const nodeCtx = await withRunningSecrets(parent, stack, signal);
  if (isBetweenVersions(nodeCtx.deps, stack))
    return {
      kind: 'wait',
      why: `a partial restore keeps the deployed version, but an unfinished deploy has left ${stack} between two versions: run \`windlass rollback ${stack}\` or push a fix first, or restore the whole stack`,
    };
  const review = await reviewParts(nodeCtx, request, request.only, signal);
  const { archive, manifest, applied, facts } = review;
  const writable = [...facts.exposed, ...facts.unarchived];
  const unsigned = [...facts.restored, ...writable].filter((name) => request.stays?.includes(name));
  if (unsigned.length > 0)
    return {
      kind: 'wait',
      why: `the request was signed to leave ${unsigned.join(', ')} alone, which the restore, its hooks or its one-shots can change in the version of ${stack} that is deployed now: withdraw the request, and make a new one`,
    };
  // This throws if the deployed version could not be started again.
  const evaluated = await evaluateWithImages(nodeCtx, stack, applied.revision);
  const waiting = await findWaitingValues(nodeCtx, evaluated);
  if (waiting !== null) return { kind: 'wait', why: waiting };
  const lostFiles = await listLostFiles(nodeCtx.deps, evaluated.resolved, signal);
  const lost = lostFiles.find(({ service }) => facts.stopped.includes(service));
  if (lost)
    return {
      kind: 'wait',
      why: `${lost.service} cannot start again without the missing ${lost.path}: put that file back, or restore the whole stack`,
    };
  const plan = await draftPlan(nodeCtx, request, review, signal);
  const ctx = openRestoreContext(nodeCtx, plan);
  await assertStageable(nodeCtx, manifest, plan, signal);
  const why = await findBootConflict(ctx, plan, review, signal);
  if (why !== null) return { kind: 'wait', why };
  if (plan.volumeNodes)
    await assertStoppableUsers(
      ctx,
      plan,
      plan.replaced.map(({ name }) => name),
      signal,
    );
  const switching = await checkSwitch(ctx, plan, manifest, signal);
  if (switching.kind === 'wait') return switching;
  const backup = plan.safety
    ? await checkBackup(nodeCtx, stack, { ...toSafetyBackup(plan), earlier: manifest }, signal)
    : null;
  const staging = await listStagingNeeds(nodeCtx, stack, listStagedData(manifest, plan.volumeNodes), signal);
  assertSpace([...staging, ...(backup?.needs ?? []), ...switching.needs]);
  // A partial restore leaves the host names as they are, so all of the archive's caveats hold.
  const caveats = (manifest.caveats ?? listCaveats(manifest)).filter(({ service }) => review.writers.includes(service));
  const lines = [
    `restore a part of ${stack} from ${archive.id.slice(0, 12)}; the deployed version stays, and the stack is not held`,
    ...describePartialRestore(facts),
    plan.safety ? 'the replaced data is archived first' : 'the replaced data is NOT archived first: `safety: none`',
    ...caveats.map(formatRestoreCaveat),
    ...plan.lines,
    ...switching.lines,
    ...(backup?.warnings ?? []),
  ];
  const effects = {
    ...(await readDeployedEffects(nodeCtx, applied, stack, signal)),
    replaced: plan.replaced,
    writable,
  };
  return { kind: 'plan', plan: { ...plan, ...(caveats.length > 0 && { caveats }), lines, effects } };
}

/** Whether some containers may run a newer version than the applied one, which must not get the data that stays. */
function isBetweenVersions(deps: Dependencies, stack: string): boolean {
  const [applied, attempt] = [deps.store.applied(stack), deps.store.attempt(stack)];
  if (findUnrecordedUpgrade(deps, stack) !== null) return true;
  if (!applied || !attempt || !(attempt.touched || attempt.followsPartialDeploy)) return false;
  return attempt.digest !== applied.desired.digest || Object.keys(attempt.imageUpdates ?? {}).length > 0;
}

async function draftPlan(
  nodeCtx: OperationContext,
  request: PartialRequest,
  review: PartsReview,
  signal: AbortSignal,
): Promise<RestorePlan> {
  const { stack: target } = request;
  const { archive, manifest, applied, model } = review;
  const { subject } = review.next;
  const placement = await planPlacement(nodeCtx, review, signal);
  const placed = { target, ...(placement && { volumeNodes: placement.volumeNodes }) };
  const ctx = openRestoreContext(nodeCtx, placed);
  const deployed = await buildDeployedCommit(ctx, subject, { id: archive.id, manifest }, signal);
  const made = placement ? { ...deployed, constraints: placement.constraints } : deployed;
  const { volumes, folders: outer } = await allocateStaging(ctx, manifest, placed, made.private, signal);
  const folders: StagedFolder[] = [];
  for (const folder of outer) folders.push(await withInnerMounts(ctx.deps, subject, model, manifest, folder));
  const sharing = await reviewSharing(nodeCtx, { target, manifest: toReplacingManifest(review) }, [], signal);
  const databases = (manifest.databases ?? []).map(({ service }) => service);
  const toStoredPart = (part: StackPart) => ({ name: toExactName(review.parts, part), source: part.data.source });
  const phases = review.facts.hooks.map(({ phase }) => phase);
  const isMigrating = phases.includes('pre_update') || phases.includes('post_update');
  const only: PartialRestore = {
    chosen: review.chosen.map(toStoredPart),
    staying: listStayingData(review),
    writers: review.writers,
    stopped: review.facts.stopped,
    oneShots: review.facts.oneShots,
    ...(phases.length > 0 && { phases }),
    ...(review.facts.skippedActions.length > 0 && { skippedActions: review.facts.skippedActions }),
    ...(isMigrating && { migration: { earlyServices: review.earlyServices } }),
    ...(review.exposed.length > 0 && {
      exposed: review.exposed.map((part) => ({ ...toStoredPart(part), stays: true })),
    }),
    files: await planFileRecords(ctx, review, signal),
  };
  return {
    archive: archive.id,
    stack: target,
    ...placed,
    commit: applied.revision,
    made,
    live: applied.desired.digest,
    safety: request.safety !== 'none',
    followGit: true,
    boot: manifest.boot,
    restoreJobs: manifest.restoreJobs,
    ...(request.replay === 'skip-failed' && { skipsFailed: true }),
    ...(manifest.bootServices && { bootOnly: { services: manifest.bootServices, unchecked: databases } }),
    volumes,
    folders,
    generation: toGeneration({ volumes, folders }),
    replaced: listChosenData(review),
    kept: sharing.kept,
    parts: listPayloadParts(review),
    vaultKeys: [],
    only,
    lines: sharing.lines,
  };
}

/** The unpacked data goes to the nodes of the live data, and each service of the first boot is pinned there. */
async function planPlacement(
  ctx: OperationContext,
  { manifest, applied, unpacked }: PartsReview,
  signal: AbortSignal,
): Promise<RestorePlacement | null> {
  if (!applied.desired.swarm) return null;
  const toKey = ({ name, path, archived }: StackPart): string =>
    path !== null && archived?.payload ? toFolderKey(toTreePath(archived.payload)) : name;
  const services = applied.desired.services.map(({ name }) => ({
    name,
    volumes: unpacked.filter(({ data }) => data.mounts.some(({ service }) => service === name)).map(toKey),
    constraints: null,
  }));
  const swarm = { nodes: manifest.swarm?.nodes ?? {}, services };
  return planRestorePlacement(ctx, { ...manifest, swarm }, applied.stack, signal);
}

/** Lists what the switch must leave alone in the volumes and folders that are unpacked. */
function listStayingData({ manifest, parts, chosen, unpacked }: PartsReview): readonly StayingData[] {
  const staying = unpacked
    .filter((part) => part.path === null && !chosen.includes(part))
    .map(
      ({ data: { location } }): StayingData => ({ kind: location.kind, payload: location.name, path: '', except: [] }),
    );
  for (const payload of manifest.payloads.filter(isPathPayload)) {
    const root = toTreePath(payload);
    const listPaths = (some: readonly StackPart[]): readonly string[] =>
      some.flatMap(({ path }) => (path !== null && isWithin(path, root) ? [relative(root, path)] : []));
    const identity = { kind: payload.kind, payload: payload.name };
    const restored = listPaths(chosen);
    if (!restored.includes('')) staying.push({ ...identity, path: '', except: restored });
    const inner = parts.filter((part) => !chosen.includes(part) && chosen.some((outer) => liesInside(part, outer)));
    staying.push(...listPaths(inner).map((path) => ({ ...identity, path, except: [] })));
  }
  return staying;
}

/**
 * Lets restic unpack only the needed mounts of a larger folder. A tar is unpacked whole, because a file's content may
 * be stored under a hard link outside those mounts.
 */
const listPayloadParts = ({ manifest, unpacked }: PartsReview): readonly PartialPayload[] =>
  manifest.payloads.flatMap((payload) => {
    const { kind, name, format, plainBytes: sizeBytes } = payload;
    const kept = unpacked.flatMap(({ archived }) => (archived?.payload === payload ? [archived.inside] : []));
    if (format !== 'restic' || kept.includes('')) return [];
    return { kind, name, part: { without: [''], emptyFolders: [], kept }, sizeBytes };
  });
