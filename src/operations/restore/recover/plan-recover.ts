// Plans every restore of a group recovery up front, each as if its providers had already been recovered.
//
// Providers are planned first, because a consumer's files are rendered from their values.

import type { Manifest, ParsedArchive } from '../../../core/archive/manifest.ts';
import { orderRecovery, type RecoverEdge, type RecoverNode } from '../../../core/archive/recover-order.ts';
import { type RecoverMember, scheduleRecovery } from '../../../core/archive/recover-schedule.ts';
import { indexObserved } from '../../../core/diff/observed-index.ts';
import { createsExternal, type External } from '../../../core/plan/externals.ts';
import {
  getArchivedName,
  getRecoverAftermath,
  getRecoverTarget,
  listReplacedStacks,
  type Recover,
} from '../../../core/spec/kinds/request.ts';
import { EMPTY_ENGINE } from '../../../core/state/observed.ts';
import { getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import { canonicalJson, sha256 } from '../../../engine/digest.ts';
import type { PlannedNetwork, RecoverPlan, RecoverStep } from '../../../state/records/recover.ts';
import type { RestoreOverrides, RestorePlan, RestoreRequest } from '../../../state/records/restore-plan.ts';
import type { SyntheticFile } from '../../../state/records/synthetic-commit.ts';
import { listRecoverSteps } from '../../../state/request-subjects.ts';
import { ArchiveSource } from '../../archive/archive-source.ts';
import { readArchive, readRequestedGroup, requireArchiveTools } from '../../archive/read-archive.ts';
import { computeSyntheticId } from '../../archive/synthetic-commit.ts';
import { OperationContext } from '../../context.ts';
import { findUsedDatabases } from '../../links/database-uses.ts';
import { findClaimConflicts } from '../../reconcile/port-and-name-conflicts.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { findNameConflict } from '../clone/clone-obstacles.ts';
import { assertSpace, listStagedData, listStagingNeeds, type SpaceNeed } from '../plan/free-space.ts';
import { mergePortOverrides } from '../plan/overrides.ts';
import { computeRestoreDigest } from '../plan/plan-restore.ts';
import { resolveIntegrations } from '../plan/synthetic-stack.ts';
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
  const recovery = await readRecovery(ctx, request, signal);
  for (const target of listReplacedStacks(request).map((stack) => getRecoverTarget(request, stack))) {
    const owner = await findNameConflict(ctx, target);
    if (owner !== null) return { kind: 'wait', why: `the name ${target} is already used by ${owner}` };
  }
  await assertStagingSpace(recovery);
  const members = await planMembers(recovery);
  if (typeof members === 'string') return { kind: 'wait', why: members };
  assertNoClaimConflicts(members);
  // A moved or cloned stack no longer shares data with the stacks that its original shared data with.
  const unmoved = members.filter(({ manifest, stack }) => manifest.stack === stack);
  const shared = checkSharedData(ctx, unmoved);
  if (shared.why !== null) return { kind: 'wait', why: shared.why };
  const networks = planNetworks(ctx, members);
  if (typeof networks === 'string') return { kind: 'wait', why: networks };
  return { kind: 'plan', plan: buildPlan(recovery, members, networks, shared.lines) };
}

/** Lists the restores that `planRecover` plans. It reads only manifests, and opens no secret. */
export async function listMemberRequests(
  ctx: OperationContext,
  request: RecoverRequest,
  signal: AbortSignal,
): Promise<readonly RestoreRequest[]> {
  const { archived, order } = await readRecovery(ctx, request, signal);
  return order.flat().map((node) => {
    const { manifest, earlier } = archived.get(node.stack)!;
    const currentSecrets = chooseCurrentSecrets(ctx.deps, request, node.stack, manifest);
    return { ...toMemberRequest(node, request, earlier), ...(currentSecrets && { currentSecrets }) };
  });
}

type Recovery = Awaited<ReturnType<typeof readRecovery>>;

interface Member extends RecoverMember, RecoveredStack {
  readonly stack: string;
  readonly missing: readonly External[];
  readonly rotations: readonly string[];
}

async function readRecovery(ctx: OperationContext, request: RecoverRequest, signal: AbortSignal) {
  const { archives } = requireArchiveTools(ctx.deps);
  const group = await readRequestedGroup(archives, request);
  const archived = new Map<string, { target: string; manifest: Manifest; earlier: RestoreOverrides }>();
  const edges: RecoverEdge[] = [];
  for (const { stack, archive } of group.members.filter(({ stack }) => request.stacks.includes(stack))) {
    const parsed = await readArchive(archives, archive);
    const recalled = recallOverrides(ctx.deps, request, stack, parsed.manifest);
    const plugs = new Map(Object.entries(request.integrate ?? {})).get(stack) ?? {};
    const earlier = {
      ...recalled,
      integrate: { ...recalled.integrate, ...plugs },
      skipIntegration: recalled.skipIntegration?.filter((plug) => !Object.hasOwn(plugs, plug)) ?? [],
    };
    archived.set(stack, { target: getRecoverTarget(request, stack), manifest: parsed.manifest, earlier });
    edges.push(...listEdges(stack, parsed, earlier));
  }
  const targets = Object.fromEntries(request.stacks.map((stack) => [stack, getRecoverTarget(request, stack)]));
  const order = orderRecovery({ ...request, members: group.members, edges, rename: { ...request.rename, ...targets } });
  return { ctx, request, signal, archived, order };
}

/** Precedes the plans, which read whole archives. Swarm stacks are left to their plans, which find their nodes. */
async function assertStagingSpace({ ctx, archived, signal }: Recovery): Promise<void> {
  const needs: SpaceNeed[] = [];
  for (const { target, manifest } of archived.values().filter(({ manifest }) => manifest.runtime !== 'swarm'))
    needs.push(...(await listStagingNeeds(ctx, target, listStagedData(manifest), signal)));
  assertSpace(needs);
}

/** Each plan sees the files and secrets of the plans before it. A string says why the request must wait. */
async function planMembers({ ctx, request, signal, archived, order }: Recovery): Promise<Member[] | string> {
  const { deps } = ctx;
  const source = new ArchiveSource(deps, requireArchiveTools(deps).archives.store);
  const options = { plannedProviders: new Map<string, string>(), members: [...archived.values()], isSourceDead: true };
  const live = await readCurrentFleet(ctx);
  const needs: SpaceNeed[] = [];
  const members: Member[] = [];
  let { vault } = deps;
  for (const node of order.flat()) {
    const { target, manifest, earlier } = archived.get(node.stack)!;
    const currentSecrets = chooseCurrentSecrets(deps, request, node.stack, manifest);
    const isRotated = currentSecrets && (await compareSecrets(deps, manifest, node.stack, signal)).rotated.length > 0;
    const restore = { ...toMemberRequest(node, request, earlier), ...(isRotated && { currentSecrets }) };
    const planned = await planTransfer(new OperationContext({ ...deps, source, vault }), restore, signal, options);
    if (planned.kind === 'wait') return `${target}: ${planned.why}`;
    if (planned.plan.followGit && planned.droppedByGit.length > 0)
      return `${target}: ${planned.droppedByGit.join('; ')}: mount the same in git, or create a new request without --then follow-git`;
    needs.push(...planned.needs);
    assertSpace(needs);
    const plan = embedProviderFiles(planned.plan, members);
    options.plannedProviders.set(target, source.addPlannedCommit(plan.made, null));
    const rotations = await describeRotations(ctx, manifest, target, currentSecrets, signal);
    // The backup of a stack that is still held after a restore has no `dependsOn`, so git's declaration counts too.
    const dependsOn = [...listDependsOn(manifest), ...(live?.fleet.stacks.get(node.stack)?.dependsOn ?? [])];
    dependsOn.push(...(await listDatabaseProviders(ctx, target, signal)));
    members.push({ ...planned, ...node, plan, manifest, dependsOn, rotations });
    const content = { ...manifest, target, values: await selectVaultValues(deps, manifest, plan, signal) };
    const { writes } = await planVaultWrites(content, async (key, scope) => (await vault?.find(key, [scope])) ?? null);
    vault &&= previewVault(vault, writes, deps.clock);
  }
  return members;
}

/** Each plan was checked against the running containers. This checks the plans against each other. */
function assertNoClaimConflicts(members: readonly Member[]): void {
  const stacks = members.map(({ target, desired }) => ({ name: target, resolved: { desired } }));
  for (const onNode of Map.groupBy(stacks, ({ name }) => getNodeName(name)).values()) {
    const [conflict] = findClaimConflicts(onNode, indexObserved(EMPTY_ENGINE)).values();
    if (conflict) throw conflict;
  }
}

/** Plans the missing networks that no member creates. A string names what cannot be created. */
function planNetworks({ deps }: OperationContext, members: readonly Member[]): PlannedNetwork[] | string {
  const networks: PlannedNetwork[] = [];
  for (const { stack, target, missing } of members)
    for (const external of missing) {
      const { kind, name } = external;
      const isCreator = ({ plan, desired }: Member): boolean =>
        (kind === 'volume' && plan.volumes.some(({ live }) => live === name)) || createsExternal(desired, external);
      if (members.some((other) => getNodeName(other.target) === getNodeName(target) && isCreator(other))) continue;
      // Create a missing network only if the stack moves to another node. On its own node, `windlass bootstrap` has
      // already tried to create it, and failing again after the claim would spend the request's approvals.
      const mayCreate = kind === 'network' && getNodeName(stack) !== getNodeName(target);
      const network = deps.state.stack.externalNetworks.get(stack)?.find(({ spec }) => spec.Name === name);
      if (!mayCreate || !network) return `${target}: ${external.message}`;
      networks.push({ ...network, target });
    }
  return networks;
}

function buildPlan(
  { request, order }: Recovery,
  members: Member[],
  networks: PlannedNetwork[],
  sharing: readonly string[],
): RecoverPlan {
  const replaced = listReplacedStacks(request);
  const toStep = ({ stack, target, needs }: RecoverNode): RecoverStep => {
    const restore = members.find((member) => member.stack === stack)!.plan;
    return { stack, target, needs, restore, ...(replaced.includes(stack) && { replaces: true }) };
  };
  const layers = order.map((layer) => layer.map(toStep));
  const scheduled = scheduleRecovery(members);
  const plan = { archive: request.archive, layers, schedule: scheduled.flat(), lines: [] };
  const lines = [
    `recover ${members.length} ${members.length === 1 ? 'stack' : 'stacks'} from ${request.archive.slice(0, 12)}: ${scheduled.map((layer) => layer.map((step) => step.target).join(', ')).join('; then ')}`,
    ...replaced.map((stack) => `${stack} is replaced: it is stopped as soon as its node answers, and its data is kept`),
    ...sharing,
    ...members.flatMap(({ rotations }) => rotations),
    ...networks.map(({ target, spec }) => `${target}: the external network ${spec.Name} is created as it was`),
    ...listRecoverSteps(plan).flatMap(({ target, restore }) => restore.lines.map((line) => `${target}: ${line}`)),
  ];
  return { ...plan, ...(networks.length > 0 && { networks }), lines };
}

/** A stack that only names its database's host must also come after it, or it would start on the newer rows. */
async function listDatabaseProviders(ctx: OperationContext, stack: string, signal: AbortSignal): Promise<string[]> {
  const applied = ctx.deps.store.applied(stack);
  const uses = applied ? await findUsedDatabases(ctx, applied, signal) : [];
  return uses.filter(({ link }) => link === 'host').map(({ provider }) => provider);
}

function listDependsOn(manifest: Manifest): readonly string[] {
  const names = manifest.spec['dependsOn'];
  return Array.isArray(names) ? names.filter((name) => typeof name === 'string') : [];
}

function listEdges(consumer: string, { manifest }: ParsedArchive, overrides: RestoreOverrides = {}): RecoverEdge[] {
  return Object.entries(resolveIntegrations(manifest, overrides)).map(([plug, provider]) => ({
    consumer,
    plug,
    provider,
  }));
}

function toMemberRequest(node: RecoverNode, request: RecoverRequest, earlier: RestoreOverrides = {}): RestoreRequest {
  const { ports, skipIntegration = [], images, replay, safety, hooks } = request;
  const then = getRecoverAftermath(request, node.stack);
  const isRenamed = getProjectName(node.target) !== getProjectName(node.stack);
  const isolated = isRenamed || request.isolated === false ? request.isolated : undefined;
  // A provider that is recovered in place is the live one, so an isolated copy gets it only if the request names it.
  const recovered = Object.entries(node.integrate).filter(
    ([, provider]) => !isolated || !request.stacks.includes(provider),
  );
  return {
    ...earlier,
    stack: getArchivedName(request, node.stack),
    target: node.target,
    archive: node.archive,
    integrate: { ...earlier.integrate, ...Object.fromEntries(recovered) },
    isRecovery: true,
    ...(isolated !== undefined && { isolated }),
    ports: mergePortOverrides(earlier.ports, ports?.[node.stack]),
    skipIntegration: [...(earlier.skipIntegration ?? []), ...skipIntegration],
    ...(images ? { images } : {}),
    ...(replay ? { replay } : {}),
    ...(safety ? { safety } : {}),
    ...(hooks ? { hooks } : {}),
    ...(then ? { then } : {}),
  };
}

/** Embeds the providers' files in the consumer's commit, so that a provider can later move to another revision. */
function embedProviderFiles(plan: RestorePlan, providers: readonly Member[]): RestorePlan {
  const hasContent = ({ blob, text }: SyntheticFile): boolean => blob !== undefined || text !== undefined;
  const known = providers.flatMap((provider) => provider.plan.made.files.filter(hasContent));
  const byOid = new Map(known.map((file) => [file.oid, file]));
  const files = plan.made.files.map((file) => {
    const { blob, isPacked, text } = hasContent(file) ? file : (byOid.get(file.oid) ?? file);
    return { ...file, ...(blob && { blob }), ...(isPacked && { isPacked }), ...(text !== undefined && { text }) };
  });
  const synthetic = { ...plan.made, files };
  return { ...plan, made: synthetic, commit: computeSyntheticId(synthetic) };
}
