// Plans every restore of a group recovery up front, each as if its providers had already been recovered.

import type { Manifest, ParsedArchive } from '../../../core/archive/manifest.ts';
import { orderRecovery, type RecoverEdge, type RecoverNode } from '../../../core/archive/recover-order.ts';
import { EMPTY_ENGINE, type RecoverMember, scheduleRecovery } from '../../../core/archive/recover-schedule.ts';
import { indexObserved } from '../../../core/diff/observed-index.ts';
import { getRecoverTarget, listReplacedStacks, type Recover } from '../../../core/spec/kinds/request.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import { canonicalJson, sha256 } from '../../../engine/digest.ts';
import type { RecoverPlan, RecoverStep } from '../../../state/records/recover.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import type { SyntheticFile } from '../../../state/records/synthetic-commit.ts';
import { listRecoverSteps } from '../../../state/request-subjects.ts';
import { ArchiveSource } from '../../archive/archive-source.ts';
import { readArchive, readRequestedGroup, requireArchiveTools } from '../../archive/read-archive.ts';
import { computeSyntheticId } from '../../archive/synthetic-commit.ts';
import { OperationContext } from '../../context.ts';
import { findClaimConflicts } from '../../reconcile/port-and-name-conflicts.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { findNameConflict } from '../clone/plan-clone.ts';
import { assertSpace, listStagedData, listStagingNeeds, type SpaceNeed } from '../plan/free-space.ts';
import { computeRestoreDigest } from '../plan/plan-restore.ts';
import { planTransfer } from '../plan-transfer.ts';
import { openVaultValues, planVaultWrites, previewVault } from '../vault-values.ts';
import { checkSharedData, type RecoveredStack } from './split-data.ts';

export type RecoverRequest = Pick<
  Recover,
  'stacks' | 'archive' | 'moreArchives' | 'node' | 'rename' | 'ports' | 'skipIntegration' | 'images' | 'safety' | 'then'
>;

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
  const order = orderRecovery({
    members,
    edges: [...parsedByStack].flatMap(([stack, parsed]) => listEdges(stack, parsed, edges)),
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
  // Check the restored data alone first, because each plan reads its whole archive. Those find the nodes of Swarm volumes.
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
  const live = await readCurrentFleet(ctx);
  for (const layer of order) {
    const steps: RecoverStep[] = [];
    for (const node of layer) {
      const planned = await planMember(
        new OperationContext({ ...deps, source, vault }),
        node,
        request,
        plannedProviders,
        signal,
      );
      if (planned.kind === 'wait') return { kind: 'wait', why: `${node.target}: ${planned.why}` };
      if (request.then === 'follow-git' && planned.droppedByGit.length > 0) {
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
      const manifest = parsedByStack.get(node.stack)?.manifest;
      // The backup of a stack that is still held after a restore has no `dependsOn`, so git's declaration counts too.
      const dependsOn = [...listDependsOn(manifest), ...(live?.fleet.stacks.get(node.stack)?.dependsOn ?? [])];
      plannedMembers.push({ ...node, dependsOn, desired: planned.desired });
      if (manifest) recovered.push({ plan, manifest, origins: planned.origins });
      if (manifest && vault) {
        const values = await openVaultValues(deps, manifest, signal);
        const baseVault = vault;
        const content = { values, stack: node.stack, target: node.target, group: manifest.group };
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
  const scheduled = scheduleRecovery(plannedMembers);
  const plan = { archive: request.archive, layers, schedule: scheduled.flat(), lines: [] };
  const steps = listRecoverSteps(plan);
  const lines = [
    `recover ${steps.length} ${steps.length === 1 ? 'stack' : 'stacks'} from ${request.archive.slice(0, 12)}: ${scheduled.map((layer) => layer.map((step) => step.target).join(', ')).join('; then ')}`,
    ...replaced.map((stack) => `${stack} is replaced: it is stopped as soon as its node answers, and its data is kept`),
    ...shared.lines,
    ...steps.flatMap(({ target, restore: { lines: stepLines } }) => stepLines.map((line) => `${target}: ${line}`)),
  ];
  return { kind: 'plan', plan: { ...plan, lines } };
}

function listDependsOn(manifest: Manifest | undefined): readonly string[] {
  const names = manifest?.spec['dependsOn'];
  return Array.isArray(names) ? names.filter((name) => typeof name === 'string') : [];
}

/** Uses the integrations in the stack's manifest, or those in the group's manifest for an older archive. */
function listEdges(
  consumer: string,
  { manifest, derived }: ParsedArchive,
  group: readonly RecoverEdge[],
): RecoverEdge[] {
  if (derived.includes('integrate')) return group.filter((edge) => edge.consumer === consumer);
  return Object.entries(manifest.integrate).map(([plug, { provider }]) => ({ consumer, plug, provider }));
}

const planMember = (
  ctx: OperationContext,
  node: RecoverNode,
  { ports, skipIntegration, images, safety, then }: RecoverRequest,
  plannedProviders: ReadonlyMap<string, string>,
  signal: AbortSignal,
) => {
  const request = {
    stack: node.stack,
    target: node.target,
    archive: node.archive,
    integrate: node.integrate,
    ...(ports?.[node.stack] ? { ports: ports[node.stack] } : {}),
    ...(skipIntegration ? { skipIntegration } : {}),
    ...(images ? { images } : {}),
    ...(safety ? { safety } : {}),
    ...(then ? { then } : {}),
  };
  return planTransfer(ctx, request, signal, { plannedProviders, isSourceDead: true });
};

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
