// Plans a restore: verifies the archive, renders the stack under its target name and checks for conflicts.

import { markCaveats } from '../../../core/archive/caveats.ts';
import type { ParsedArchive } from '../../../core/archive/manifest.ts';
import type { ComposeProject } from '../../../core/compose/project.ts';
import type { ArchivedImages } from '../../../core/images/archived-images.ts';
import { listMissingExternals } from '../../../core/plan/externals.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import { canonicalJson, sha256 } from '../../../engine/digest.ts';
import { mergeGenerations, rediscoverGeneration } from '../../../state/data-generations.ts';
import type { PartialPayload, RestorePlan, RestoreRequest } from '../../../state/records/restore-plan.ts';
import type { SyntheticCommit } from '../../../state/records/synthetic-commit.ts';
import { ArchiveSource } from '../../archive/archive-source.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { OperationContext } from '../../context.ts';
import { usesVaultSecrets } from '../../resolve/cache.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import type { FleetSnapshot } from '../../source/fleet-reader.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { checkRestoredModel, evaluateWithImages, loadArchivedImages } from '../deploy-restored.ts';
import { selectArchivedFiles, selectVaultValues } from '../rotated-secrets.ts';
import {
  assertRestoredPins,
  assertStoppableUsers,
  findMissingBindSource,
  openRestoreContext,
} from '../swarm/restore-context.ts';
import { planRestorePlacement, type RestorePlacement } from '../swarm/restore-placement.ts';
import { describeSecretCopies, planVaultWrites, previewVault } from '../vault-values.ts';
import { listSharedFolders } from './archived-paths.ts';
import { type BackupNeeds, checkBackup } from './backup-needs.ts';
import {
  assertArchivedLayout,
  assertMatchingArchive,
  assertStageable,
  assertWholeArchive,
  verifyBlobs,
} from './check-archive.ts';
import { describeGitDifferences, describeRestorePlan } from './describe-plan.ts';
import { listReplacedByPlan } from './discards.ts';
import { assertSpace, listStagedData, listStagingNeeds, type SpaceNeed } from './free-space.ts';
import { listDataDroppedByGit } from './git-storage.ts';
import { describeIsolation, findCopyObstacle, planIsolation } from './isolate-copy.ts';
import { findKeptImages } from './kept-images.ts';
import { assertQuiescedPortsFree, findExposedPort, findSecondWriter, findUnrecordedStack } from './live-conflicts.ts';
import { describeImageChanges, obtainArchivedImages } from './obtain-images.ts';
import { isKeptWhole, type RestoredArchive, reviewSharing, type Sharing } from './other-owners.ts';
import { describeOverlayData, listOverlayOrigins, type OverlayOrigin, planOverlayPaths } from './overlay-data.ts';
import { rejectAmbiguousPorts } from './overrides.ts';
import { allocateStaging, matchStaging, type Staging, toGeneration, toSignedStaging } from './plan-staging.ts';
import { describePrivateData } from './private-data.ts';
import type { RestorePlanResult } from './restore-plan.ts';
import { describeUsedDatabases, readRestoreEffects } from './stack-effects.ts';
import { checkSwitch } from './switch-checks.ts';
import { buildSyntheticStack, toTargetScope } from './synthetic-stack.ts';
import { listTakenNames, reviewDroppedNames } from './taken-names.ts';

/** Covers everything that the restore will do. The description is excluded, because its sizes and times change. */
export const computeRestoreDigest = ({
  lines: _lines,
  caveats: _caveats,
  effects: _effects,
  ...content
}: RestorePlan): string => sha256(canonicalJson({ ...content, ...toSignedStaging(content) }));

/**
 * Changes no stack, but pulls the archived images and records an archive that it finds damaged. Throws ARCHIVE_* for a
 * damaged or untrusted archive, or the Fault of another failed check.
 */
export async function planRestore(
  parent: OperationContext,
  request: RestoreRequest,
  signal: AbortSignal,
  /** Maps the providers that are restored first to their synthetic commits, which the context's source must serve. */
  plannedProviders: ReadonlyMap<string, string> = new Map(),
  /** The stacks that stay stopped while the target exists. Their ports count as free. */
  stopped: readonly Applied[] = [],
  /** The archives of the recovery that this restore is a part of. */
  members: readonly RestoredArchive[] = [],
): Promise<RestorePlanResult> {
  const intact = await checkArchive(parent, request, signal);
  const checked = { ...intact, isolation: await planIsolation(parent, request, intact.archive.manifest, members) };
  const rendered = await renderStack(checked, plannedProviders, stopped);
  if (typeof rendered === 'string') return { kind: 'wait', why: rendered };
  const why = await findObstacle(rendered, stopped);
  if (why !== null) return { kind: 'wait', why };
  const { ctx, evaluated, archive } = rendered;
  const kept = request.images === 'current' ? await findKeptImages(ctx, evaluated, archive.manifest, signal) : [];
  const final = kept.length > 0 ? await renderStack(checked, plannedProviders, stopped, kept) : rendered;
  if (typeof final === 'string') return { kind: 'wait', why: final };
  // Nothing stops for the copy of a drill or a rehearsal, and its deploy reports the same refusal.
  if (!request.enclosed) await checkRestoredModel(ctx.deps, final.evaluated, signal);
  return completePlan(final, await draftPlan(final, members));
}

/** A request whose archive is intact and fits on the target's disks. */
interface CheckedRestore {
  readonly request: RestoreRequest;
  readonly archive: ParsedArchive;
  readonly signal: AbortSignal;
  /** The context of the target's node. Unlike `ctx`, it does not route volumes to the nodes of a Swarm. */
  readonly nodeCtx: OperationContext;
  readonly ctx: OperationContext;
  readonly placement: RestorePlacement | null;
  readonly placed: Pick<RestorePlan, 'target' | 'volumeNodes'>;
  readonly parts: readonly PartialPayload[];
  /** Null if no safety archive is taken. */
  readonly backup: BackupNeeds | null;
  readonly earlyNeeds: readonly SpaceNeed[];
  readonly isVerified: boolean;
  readonly isolation?: SyntheticCommit['isolation'];
}

/** Adds the archived stack, as it would run under the target's name on the staged data. */
interface RenderedRestore extends CheckedRestore {
  readonly live: FleetSnapshot | null;
  readonly synthetic: SyntheticCommit;
  readonly commit: string;
  readonly staged: Staging;
  /** A context that serves the synthetic commit and the archived secrets. */
  readonly planCtx: OperationContext;
  readonly archivedImages: ArchivedImages | undefined;
  readonly evaluated: EvaluatedStack;
  readonly lines: readonly string[];
}

/** A plan whose switch has not been checked, and which has no description yet. */
interface DraftPlan {
  readonly plan: RestorePlan;
  readonly model: ComposeProject;
  readonly origins: readonly OverlayOrigin[];
  readonly sharing: Sharing | null;
  /** Describes the archived data that the stack does not mount. */
  readonly skipped: readonly string[];
}

async function checkArchive(
  parent: OperationContext,
  request: RestoreRequest,
  signal: AbortSignal,
): Promise<CheckedRestore> {
  const target = request.target ?? request.stack;
  const nodeCtx = parent.forStack(target);
  const archive = await readArchive(requireArchiveTools(nodeCtx.deps).archives, request.archive);
  const { manifest } = archive;
  assertMatchingArchive(nodeCtx.deps, request, manifest);
  assertWholeArchive(archive);
  const placement = manifest.runtime === 'swarm' ? await planRestorePlacement(nodeCtx, manifest, target, signal) : null;
  const placed = { target, ...(placement && { volumeNodes: placement.volumeNodes }) };
  const ctx = openRestoreContext(nodeCtx, placed);
  const { deps } = ctx;
  const safety = deps.store.applied(target) !== null && request.safety !== 'none';
  // Run the cheap checks before reading the whole archive, because a blocked request is planned repeatedly. Check the
  // vault only if it is needed: the stack being restored may be the vault server itself.
  if (manifest.vault.keys.length > 0 || (safety && usesVaultSecrets(deps, target))) await deps.vault?.check();
  const parts = (request.enclosed && request.parts) ?? [];
  const payloads = manifest.payloads.map((payload) => {
    const partial = parts.find(({ kind, name }) => kind === payload.kind && name === payload.name);
    return partial ? { ...payload, plainBytes: partial.sizeBytes } : payload;
  });
  const stagingNeeds = await listStagingNeeds(
    nodeCtx,
    target,
    listStagedData({ ...manifest, payloads }, placement?.volumeNodes),
    signal,
  );
  const backup = safety ? await checkBackup(nodeCtx, target, { purpose: 'safety', earlier: manifest }, signal) : null;
  const earlyNeeds = [...stagingNeeds, ...(backup?.needs ?? [])];
  assertSpace(earlyNeeds);
  const isVerified = await verifyBlobs(deps, archive, signal);
  await assertStageable(nodeCtx, manifest, placed, signal);
  return { request, archive, signal, nodeCtx, ctx, placement, placed, parts, backup, earlyNeeds, isVerified };
}

/** A string says why the request must wait. */
async function renderStack(
  checked: CheckedRestore,
  plannedProviders: ReadonlyMap<string, string>,
  stopped: readonly Applied[],
  keptImages?: SyntheticCommit['keptImages'],
): Promise<RenderedRestore | string> {
  const { request, ctx, placement, placed, backup, signal } = checked;
  const { id, manifest } = checked.archive;
  const { target } = placed;
  const { deps } = ctx;
  const { store, state } = deps;
  const { archives } = requireArchiveTools(deps);
  // Decrypt the secrets now to detect a wrong key early. They are not stored in the plan.
  const isMinted = request.secrets === 'mint';
  const values = isMinted ? [] : await selectVaultValues(deps, manifest, request, signal);

  const live = await readCurrentFleet(ctx);
  const {
    synthetic: unpinned,
    integrate,
    lines: commitNotes,
  } = await buildSyntheticStack({
    ctx,
    archive: id,
    manifest: { ...manifest, files: await selectArchivedFiles(deps, manifest, request, signal) },
    target,
    overrides: request,
    live,
    plannedProviders,
    archives: archives.store,
    signal,
  });
  const { constraints = {} } = placement ?? {};
  const takenNames = listTakenNames(deps, request);
  const synthetic = {
    ...unpinned,
    ...(Object.keys(constraints).length > 0 && { constraints }),
    ...(checked.isolation && { isolation: checked.isolation }),
    ...(takenNames.length > 0 && { takenNames }),
    ...(keptImages && { keptImages }),
  };
  const lines = [...(placement?.lines ?? []), ...commitNotes, ...(backup?.warnings ?? [])];
  const waiting = Object.values(integrate).find(
    (provider) => !plannedProviders.has(provider) && store.applied(provider) === null,
  );
  if (waiting !== undefined) return `provider ${waiting} is not deployed yet`;

  rediscoverGeneration(state, target, getTreeDir(deps.settings.stateDir, target), await ctx.observer.observe('known'));
  const staged = await allocateStaging(ctx, manifest, placed, synthetic.private, signal);
  const generation = toGeneration({ ...staged, volumes: staged.volumes.filter(({ live }) => live === undefined) });
  const planSource = new ArchiveSource(deps, archives.store);
  const commit = planSource.addPlannedCommit(
    synthetic,
    mergeGenerations(state.stack.generations.get(target), generation),
  );
  const { vault } = deps;
  const content = { values, stack: manifest.stack, target, group: manifest.group };
  const { writes } = await planVaultWrites(content, async (key, scope) => (await vault?.find(key, [scope])) ?? null);
  const planDeps = { ...deps, source: planSource, vault: vault && previewVault(vault, writes, deps.clock) };
  for (const { item, state } of describeSecretCopies(writes)) lines.push(`${item} ${state}`);
  const planCtx = new OperationContext(planDeps);
  const archivedImages = await loadArchivedImages(planCtx, synthetic, commit);
  const stoppedHere = stopped.filter(({ stack }) => getNodeName(stack) === ctx.node.name);
  const evaluated = await evaluateWithImages(planCtx, target, commit, archivedImages, stoppedHere);
  return { ...checked, live, synthetic, commit, staged, planCtx, archivedImages, evaluated, lines };
}

/** Returns a reason to wait, or null if the rendered stack can run. */
async function findObstacle(
  { request, archive, ctx, planCtx, placement, placed, evaluated, isolation, signal }: RenderedRestore,
  stopped: readonly Applied[],
): Promise<string | null> {
  const { desired, unminted } = evaluated.resolved;
  assertQuiescedPortsFree(ctx, evaluated);
  assertArchivedLayout(archive.manifest, evaluated);
  const conflict =
    (await findSecondWriter(ctx, request, archive.manifest, evaluated, stopped, signal)) ??
    findUnrecordedStack(request, evaluated, placement?.hasServices === true) ??
    findExposedPort(ctx, request, evaluated, isolation !== undefined) ??
    (isolation ? await findCopyObstacle(planCtx, request, archive.manifest, evaluated) : null) ??
    reviewDroppedNames(ctx.deps, request, desired).obstacle;
  if (conflict !== null) return conflict;
  await assertRestoredPins(ctx, placed, desired, signal);
  const unmountable = await findMissingBindSource(ctx, placed, desired);
  if (unmountable !== null) return unmountable;
  if (unminted.length > 0) await ctx.deps.vault?.check();
  rejectAmbiguousPorts(request.ports, (service, port) => {
    const { ports = [] } = desired.services.find(({ name }) => name === service) ?? {};
    return ports.length === 1 && ports[0]?.published === port;
  });
  return null;
}

async function draftPlan(rendered: RenderedRestore, members: readonly RestoredArchive[]): Promise<DraftPlan> {
  const { request, nodeCtx, ctx, planCtx, placed, parts, signal } = rendered;
  const { synthetic, commit, staged, evaluated, archivedImages } = rendered;
  const { id, manifest } = rendered.archive;
  const { target } = placed;
  const { deps } = ctx;
  const {
    volumes,
    folders,
    lines: skipped,
  } = await matchStaging(planCtx, staged, manifest, evaluated, request, signal);
  // With `plansQuickly`, no image is copied from the original's node, so on another node a missing image is no error.
  if (!deps.settings.plansQuickly || getNodeName(manifest.stack) === ctx.node.name)
    await obtainArchivedImages(ctx, evaluated, synthetic.keptImages ? undefined : archivedImages, signal);
  const model = await evaluated.resolved.project(signal);
  const restored = { stack: manifest.stack, target, made: synthetic, folders };
  const origins = listOverlayOrigins(deps, restored, manifest, model);
  const overlayPaths = await planOverlayPaths(deps, restored, origins);
  const inOverlay = overlayPaths.length > 0 ? { overlayPaths } : {};
  const sharedFolders = listSharedFolders(deps, target, manifest);
  // Nothing else mounts the data of a drill.
  const sharing = request.enclosed ? null : await reviewSharing(nodeCtx, { target, manifest }, members, signal);
  const plan: RestorePlan = {
    archive: id,
    stack: manifest.stack,
    ...placed,
    commit,
    made: synthetic,
    live: evaluated.applied?.desired.digest ?? null,
    safety: rendered.backup !== null,
    followGit: request.then === 'follow-git',
    boot: { ...manifest.boot },
    restoreJobs: [...manifest.restoreJobs],
    ...(request.replay === 'skip-failed' && { skipsFailed: true as const }),
    ...(request.hooks === 'skip' && { skipsHooks: true as const }),
    ...(manifest.bootServices && {
      bootOnly: {
        services: manifest.bootServices,
        unchecked: (manifest.databases ?? []).map(({ service }) => service),
      },
    }),
    volumes,
    folders,
    ...inOverlay,
    ...(sharedFolders.length > 0 && { sharedFolders }),
    generation: toGeneration({ volumes, folders }),
    replaced: await listReplacedByPlan(deps, {
      ...placed,
      ...inOverlay,
      made: synthetic,
      folders,
      volumes: staged.volumes,
    }),
    ...(sharing?.kept.length ? { kept: sharing.kept } : {}),
    ...(sharing?.jointVolumes.length ? { jointVolumes: sharing.jointVolumes } : {}),
    ...(parts.length > 0 && { parts }),
    vaultKeys:
      request.secrets === 'mint'
        ? []
        : manifest.vault.keys.map(({ scope, key }) => ({ scope: toTargetScope(scope, manifest.stack, target), key })),
    ...(request.currentSecrets && { currentSecrets: request.currentSecrets }),
    lines: [],
  };
  return { plan, model, origins, sharing, skipped };
}

/** Checks the switch to the restored data, and describes the plan. */
async function completePlan(
  rendered: RenderedRestore,
  { plan, model, origins, sharing, skipped }: DraftPlan,
): Promise<RestorePlanResult> {
  const { request, ctx, planCtx, placement, earlyNeeds, evaluated, live, signal } = rendered;
  const { manifest } = rendered.archive;
  const { desired } = evaluated.resolved;
  const { deps } = ctx;
  const changed = evaluated.diff.changes.flatMap(({ service }) => service ?? []);
  const replacedNames = plan.replaced.flatMap((data) => (isKeptWhole(plan.kept, data) ? [] : data.name));
  if (placement) await assertStoppableUsers(ctx, plan, replacedNames, signal, changed);
  const switching = await checkSwitch(planCtx, plan, manifest, signal);
  if (switching.kind === 'wait') return switching;
  const needs = [...earlyNeeds, ...switching.needs];
  assertSpace(needs);
  const droppedByGit = await listDataDroppedByGit(planCtx, plan, manifest, { ...switching, live }, signal);
  const notes = describeImageChanges(evaluated, manifest);
  const { locations } = switching;
  const isCopy = plan.target !== plan.stack && !request.enclosed;
  const uses = isCopy ? await describeUsedDatabases(planCtx, plan.target, evaluated, signal) : [];
  const planned = { plan, request, manifest, evaluated, model, locations, notes: [...notes, ...uses] };
  const effects = await readRestoreEffects(ctx, planned);
  const description = [
    ...(await describeRestorePlan(ctx, { ...plan, locations }, manifest, live, rendered.isVerified, signal)),
    ...(await describeGitDifferences(ctx, evaluated, live, signal)),
    ...(sharing?.lines ?? []),
    ...droppedByGit,
    ...describeOverlayData(deps, plan, origins),
    ...describePrivateData(plan.made.private, plan.target),
    ...notes,
    ...switching.lines,
    ...rendered.lines,
    ...(plan.made.isolation ? [describeIsolation(plan.target, plan.made.isolation)] : []),
    ...reviewDroppedNames(deps, request, desired).lines,
    ...skipped,
  ];
  return {
    kind: 'plan',
    plan: { ...plan, ...markCaveats(manifest), lines: description, effects },
    desired,
    getModel: () => model,
    origins,
    droppedByGit,
    needs,
    missing: listMissingExternals(
      desired,
      evaluated.index,
      plan.volumes.flatMap(({ live }) => live ?? []),
    ),
  };
}
