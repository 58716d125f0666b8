// Plans every restore of a group recovery up front, each as if its providers had already been recovered.
//
// Providers are planned first, because a consumer's files are rendered from their values.

import type { Manifest, ParsedArchive } from '../../../core/archive/manifest.ts';
import { orderRecovery, type RecoverEdge, type RecoverNode } from '../../../core/archive/recover-order.ts';
import { EMPTY_ENGINE, type RecoverMember, scheduleRecovery } from '../../../core/archive/recover-schedule.ts';
import { indexObserved } from '../../../core/diff/observed-index.ts';
import type { External } from '../../../core/plan/externals.ts';
import { createsExternal } from '../../../core/plan/externals.ts';
import {
  getArchivedName,
  getRecoverAftermath,
  getRecoverTarget,
  listReplacedStacks,
  type Recover,
} from '../../../core/spec/kinds/request.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import { canonicalJson, sha256 } from '../../../engine/digest.ts';
import type { PlannedNetwork, RecoverPlan, RecoverStep } from '../../../state/records/recover.ts';
import type { RestoreOverrides, RestorePlan, RestoreRequest } from '../../../state/records/restore-plan.ts';
import type { SyntheticFile } from '../../../state/records/synthetic-commit.ts';
import { listRecoverSteps } from '../../../state/request-subjects.ts';
import { ArchiveSource } from '../../archive/archive-source.ts';
import { readArchive, readRequestedGroup, requireArchiveTools } from '../../archive/read-archive.ts';
import { computeSyntheticId } from '../../archive/synthetic-commit.ts';
import { OperationContext } from '../../context.ts';
import { findClaimConflicts } from '../../reconcile/port-and-name-conflicts.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { findNameConflict } from '../clone/clone-obstacles.ts';
import { assertSpace, listStagedData, listStagingNeeds, type SpaceNeed } from '../plan/free-space.ts';
import { mergePortOverrides } from '../plan/overrides.ts';
import { computeRestoreDigest } from '../plan/plan-restore.ts';
import { planTransfer } from '../plan-transfer.ts';
import { compareSecrets, describeRotations, selectVaultValues } from '../rotated-secrets.ts';
import { planVaultWrites, previewVault } from '../vault-values.ts';
import { chooseCurrentSecrets, recallOverrides } from './member-request.ts';
import { checkSharedData, type RecoveredStack } from './split-data.ts';

export type RecoverRequest = Omit<Recover, 'apiVersion' | 'kind' | 'reason' | 'expires'>;

export type RecoverPlanResult =
  | { readonly kind: 'plan'; readonly plan: RecoverPlan }
  /** The request is valid but cannot run yet. */
  | { readonly kind: 'wait'; readonly why: string };

export const computeRecoverDigest = ({ archive, layers }: RecoverPlan): string =>
  sha256(
    canonicalJson({
      operation: 'recover',
      archive,
      layers: layers.map((layer) => layer.map((step) => ({ ...step, restore: computeRestoreDigest(step.restore) }))),
    }),
  );

/**
 * Changes no stack. Throws ARCHIVE_* for a damaged or untrusted archive, NOT_FOUND for a provider that is not present,
 * recovered or skipped, or the Fault of another failed check.
 */
export async function planRecover(
  ctx: OperationContext,
  request: RecoverRequest,
  signal: AbortSignal,
): Promise<RecoverPlanResult> {
  const { deps } = ctx;
  const { archives } = requireArchiveTools(deps);
  const { members, edges } = await readRequestedGroup(archives, request);
  const parsedByStack = new Map<string, ParsedArchive>();
  for (const { stack, archive } of members)
    if (request.stacks.includes(stack)) parsedByStack.set(stack, await readArchive(archives, archive));
  const earlier = new Map(
    [...parsedByStack].map(([stack, { manifest }]) => [stack, recallOverrides(deps, request, stack, manifest)]),
  );
  const order = orderRecovery({
    members,
    edges: [...parsedByStack].flatMap(([stack, parsed]) => listEdges(stack, parsed, edges, earlier.get(stack))),
    stacks: request.stacks,
    rename: {
      ...request.rename,
      ...Object.fromEntries(request.stacks.map((stack) => [stack, getRecoverTarget(request, stack)])),
    },
    ...(request.skipIntegration ? { skipIntegration: request.skipIntegration } : {}),
  });
  const replaced = listReplacedStacks(request);
  for (const target of replaced.map((stack) => getRecoverTarget(request, stack))) {
    const owner = await findNameConflict(ctx, target);
    if (owner !== null) return { kind: 'wait', why: `the name ${target} is already used by ${owner}` };
  }
  // Check the space for the restored data before planning, because each plan reads its whole archive. Swarm stacks are
  // left to their plans, which find the nodes of their volumes.
  const stagingNeeds: SpaceNeed[] = [];
  for (const [stack, { manifest }] of parsedByStack)
    if (manifest.runtime !== 'swarm')
      stagingNeeds.push(
        ...(await listStagingNeeds(ctx, getRecoverTarget(request, stack), listStagedData(manifest), signal)),
      );
  assertSpace(stagingNeeds);
  const needs: SpaceNeed[] = [];

  const source = new ArchiveSource(deps, archives.store);
  const plannedProviders = new Map<string, string>();
  const providerFiles = new Map<string, SyntheticFile>();
  let { vault } = deps;
  const layers: RecoverStep[][] = [];
  const plannedMembers: RecoverMember[] = [];
  const recovered: RecoveredStack[] = [];
  const missing: (External & Pick<RecoverNode, 'stack' | 'target'>)[] = [];
  const rotations: string[] = [];
  const live = await readCurrentFleet(ctx);
  const restored = [...parsedByStack].map(([stack, { manifest }]) => ({
    target: getRecoverTarget(request, stack),
    manifest,
  }));
  for (const layer of order) {
    const steps: RecoverStep[] = [];
    for (const node of layer) {
      const { manifest } = parsedByStack.get(node.stack)!;
      const currentSecrets = chooseCurrentSecrets(deps, request, node.stack, manifest);
      const isRotated = currentSecrets && (await compareSecrets(deps, manifest, node.stack, signal)).rotated.length > 0;
      const planned = await planTransfer(
        new OperationContext({ ...deps, source, vault }),
        { ...toMemberRequest(node, request, earlier.get(node.stack)), ...(isRotated && { currentSecrets }) },
        signal,
        { plannedProviders, members: restored, isSourceDead: true },
      );
      if (planned.kind === 'wait') return { kind: 'wait', why: `${node.target}: ${planned.why}` };
      if (planned.plan.followGit && planned.droppedByGit.length > 0) {
        const cure = 'mount the same in git, or create a new request without --then follow-git';
        return { kind: 'wait', why: `${node.target}: ${planned.droppedByGit.join('; ')}: ${cure}` };
      }
      needs.push(...planned.needs);
      assertSpace(needs);
      const plan = embedProviderFiles(planned.plan, providerFiles);
      steps.push({
        stack: node.stack,
        target: node.target,
        needs: node.needs,
        restore: plan,
        ...(replaced.includes(node.stack) && { replaces: true as const }),
      });
      for (const file of plan.made.files) if (file.blob || file.text !== undefined) providerFiles.set(file.oid, file);
      plannedProviders.set(node.target, source.addPlannedCommit(plan.made, null));
      missing.push(...planned.missing.map((external) => ({ ...external, stack: node.stack, target: node.target })));
      rotations.push(...(await describeRotations(ctx, manifest, node.target, currentSecrets, signal)));
      // The backup of a stack that is still held after a restore has no `dependsOn`, so git's declaration counts too.
      const dependsOn = [...listDependsOn(manifest), ...(live?.fleet.stacks.get(node.stack)?.dependsOn ?? [])];
      plannedMembers.push({ ...node, dependsOn, desired: planned.desired });
      // A moved or cloned stack no longer shares data with the stacks that its original shared data with.
      if (manifest.stack === node.stack) recovered.push({ plan, manifest, origins: planned.origins });
      if (vault) {
        const values = await selectVaultValues(deps, manifest, plan, signal);
        const baseVault = vault;
        const content = { values, stack: manifest.stack, target: node.target, group: manifest.group };
        const { writes } = await planVaultWrites(content, (key, scope) => baseVault.find(key, [scope]));
        vault = previewVault(baseVault, writes, deps.clock);
      }
    }
    layers.push(steps);
  }
  // Each plan was already checked against the running containers. Now check the plans against each other.
  const plannedStacks = plannedMembers.map(({ target, desired }) => ({ name: target, resolved: { desired } }));
  for (const onNode of Map.groupBy(plannedStacks, ({ name }) => getNodeName(name)).values()) {
    const [conflict] = findClaimConflicts(onNode, indexObserved(EMPTY_ENGINE)).values();
    if (conflict) throw conflict;
  }
  const shared = checkSharedData(ctx, recovered);
  if (shared.why !== null) return { kind: 'wait', why: shared.why };
  const networks: PlannedNetwork[] = [];
  for (const external of missing) {
    const { kind, name, stack, target } = external;
    const creators = layers.flat().filter((step) => getNodeName(step.target) === getNodeName(target));
    const isCreated = creators.some(
      (step) =>
        (kind === 'volume' && step.restore.volumes.some(({ live }) => live === name)) ||
        plannedMembers.some(({ target, desired }) => target === step.target && createsExternal(desired, external)),
    );
    if (isCreated) continue;
    // A missing network is created only on another node. On the stack's own, the bootstrap has tried already, and a
    // second failure would use up the request's approvals.
    const network =
      kind === 'network' &&
      getNodeName(stack) !== getNodeName(target) &&
      deps.state.stack.externalNetworks.get(stack)?.find(({ spec }) => spec.Name === name);
    if (!network) return { kind: 'wait', why: `${target}: ${external.message}` };
    networks.push({ ...network, target });
  }
  const scheduled = scheduleRecovery(plannedMembers);
  const plan = {
    archive: request.archive,
    layers,
    schedule: scheduled.flat(),
    ...(networks.length > 0 && { networks }),
    lines: [],
  };
  const steps = listRecoverSteps(plan);
  const lines = [
    `recover ${steps.length} ${steps.length === 1 ? 'stack' : 'stacks'} from ${request.archive.slice(0, 12)}: ${scheduled.map((layer) => layer.map((step) => step.target).join(', ')).join('; then ')}`,
    ...replaced.map((stack) => `${stack} is replaced: it is stopped as soon as its node answers, and its data is kept`),
    ...shared.lines,
    ...rotations,
    ...networks.map(({ target, spec }) => `${target}: the external network ${spec.Name} is created as it was`),
    ...steps.flatMap(({ target, restore: { lines: stepLines } }) => stepLines.map((line) => `${target}: ${line}`)),
  ];
  return { kind: 'plan', plan: { ...plan, lines } };
}

function listDependsOn(manifest: Manifest): readonly string[] {
  const names = manifest.spec['dependsOn'];
  return Array.isArray(names) ? names.filter((name) => typeof name === 'string') : [];
}

/** Uses the integrations in the stack's manifest, or those in the group's manifest for an older archive. */
function listEdges(
  consumer: string,
  { manifest, derived }: ParsedArchive,
  group: readonly RecoverEdge[],
  { integrate, skipIntegration }: RestoreOverrides = {},
): RecoverEdge[] {
  if (derived.includes('integrate')) return group.filter((edge) => edge.consumer === consumer);
  const archived = Object.fromEntries(
    Object.entries(manifest.integrate).map(([plug, { provider }]) => [plug, provider]),
  );
  return Object.entries({ ...archived, ...integrate }).flatMap(([plug, provider]) =>
    skipIntegration?.includes(plug) ? [] : { consumer, plug, provider },
  );
}

function toMemberRequest(node: RecoverNode, request: RecoverRequest, earlier: RestoreOverrides = {}): RestoreRequest {
  const { ports, skipIntegration = [], images, replay, safety } = request;
  const then = getRecoverAftermath(request, node.stack);
  return {
    ...earlier,
    stack: getArchivedName(request, node.stack),
    target: node.target,
    archive: node.archive,
    integrate: { ...earlier.integrate, ...node.integrate },
    ports: mergePortOverrides(earlier.ports, ports?.[node.stack]),
    skipIntegration: [...(earlier.skipIntegration ?? []), ...skipIntegration],
    ...(images ? { images } : {}),
    ...(replay ? { replay } : {}),
    ...(safety ? { safety } : {}),
    ...(then ? { then } : {}),
  };
}

/** Embeds the providers' files in the consumer's commit, so that a provider can later move to another revision. */
function embedProviderFiles(plan: RestorePlan, providerFiles: ReadonlyMap<string, SyntheticFile>): RestorePlan {
  const files = plan.made.files.map((file) => {
    const found = file.blob || file.text !== undefined ? undefined : providerFiles.get(file.oid);
    if (!found) return file;
    const { blob, isPacked, text } = found;
    return {
      ...file,
      ...(blob ? { blob } : {}),
      ...(isPacked ? { isPacked } : {}),
      ...(text === undefined ? {} : { text }),
    };
  });
  const synthetic = { ...plan.made, files };
  return { ...plan, made: synthetic, commit: computeSyntheticId(synthetic) };
}
