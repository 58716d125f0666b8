// Plans a clone or move and checks for conflicts with the source stack.

import { listVolumesToCreate } from '../../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import type { ComposeProject } from '../../../core/compose/project.ts';
import { getAt } from '../../../core/json.ts';
import { listMissingExternals } from '../../../core/plan/externals.ts';
import { findMisleadingName } from '../../../core/render/dropped-names.ts';
import { type Clone, getRequestTarget } from '../../../core/spec/kinds/request.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { parseDocument } from '../../../core/spec/yaml.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import { canonicalJson, sha256 } from '../../../engine/digest.ts';
import { isUndoneData } from '../../../state/data-generations.ts';
import type { ClonePlan } from '../../../state/records/clone.ts';
import type { RestorePlan, RestoreRequest } from '../../../state/records/restore-plan.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { readLastManifest } from '../../backup/blob-writer.ts';
import type { OperationContext } from '../../context.ts';
import { loadStackAtRevision } from '../../hooks/load-revision.ts';
import { isRolledBack } from '../../reconcile/wanted-version.ts';
import { usesVaultSecrets } from '../../resolve/cache.ts';
import { findNodeOutage } from '../../runtime/node-outage.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { MAX_PROJECT_FILE_BYTES } from '../../stack-paths.ts';
import { findTakenVolume } from '../free-target.ts';
import { checkBackup } from '../plan/backup-needs.ts';
import { assertSpace, listStagingNeeds } from '../plan/free-space.ts';
import { mergePortOverrides, rejectAmbiguousPorts } from '../plan/overrides.ts';
import { computeRestoreDigest } from '../plan/plan-restore.ts';
import { planTransfer } from '../plan-transfer.ts';
import { listArchivedGlobs } from '../switch/excluded-paths.ts';
import { describeReplacement, FOLLOW_GIT } from './follow-stack.ts';
import { type ArchivedData, checkTransfer } from './transfer-storage.ts';

export type CloneRequest = Pick<
  Clone,
  'stack' | 'archive' | 'node' | 'vars' | 'ports' | 'integrate' | 'skipIntegration' | 'images' | 'replay'
> & {
  readonly kind: 'Clone' | 'Move';
  readonly target?: string;
  readonly secrets?: Clone['secrets'];
  readonly leave?: readonly string[];
};

export type ClonePlanResult =
  | { readonly kind: 'plan'; readonly plan: ClonePlan }
  /** The request is valid but cannot run yet. */
  | { readonly kind: 'wait'; readonly why: string };

export const computeCloneDigest = ({ lines: _lines, restore: restorePlan, ...content }: ClonePlan): string =>
  sha256(canonicalJson({ ...content, restore: restorePlan && computeRestoreDigest(restorePlan) }));

export const isMoveToNode = ({
  operation,
  stack,
  target,
}: Pick<ClonePlan, 'operation' | 'stack' | 'target'>): boolean =>
  operation === 'move' && getNodeName(stack) !== getNodeName(target);

/** A stack that followed git on its old node does so on the new one, unless the request made it differ from git. */
export function toRestoreRequest(
  { deps }: OperationContext,
  plan: Omit<ClonePlan, 'live' | 'restore' | 'lines'>,
  archive: string,
  wasHeld = false,
): RestoreRequest {
  const { stack, target, secrets, overrides } = plan;
  const followsGit =
    isMoveToNode(plan) &&
    plan.archive === null &&
    Object.keys(overrides).every((key) => key === 'images') &&
    !isRolledBack(deps, stack) &&
    !wasHeld;
  return {
    ...overrides,
    stack,
    target,
    archive,
    secrets,
    ...(followsGit && FOLLOW_GIT),
    ...(isMoveToNode(plan) && { isSuccessor: true }),
    ...(plan.operation === 'move' && { isMove: true }),
  };
}

/** With `planned`, only the payloads that the restore uses count, because an override may have changed the mounts. */
export function toArchivedData(
  manifest: Manifest,
  planned?: { readonly plan: RestorePlan; readonly getModel: () => ComposeProject },
): ArchivedData {
  const used = planned && [...planned.plan.volumes, ...planned.plan.folders].map(({ payload }) => payload);
  const payloads = manifest.payloads
    .filter(({ kind, name }) => kind !== 'dump' && (used?.includes(name) ?? true))
    .map((payload) => ({ ...payload, exclude: listArchivedGlobs(manifest, payload) }));
  const rebuilt = listVolumesToCreate(manifest).flatMap(({ key, payload }) =>
    payload === null ? { kind: 'volume' as const, name: key } : [],
  );
  return { payloads: [...payloads, ...rebuilt], ...(planned && { model: planned.getModel() }) };
}

/** Plans a clone or move without changing any stack. Throws a Fault if the request cannot run. */
export async function planClone(
  ctx: OperationContext,
  request: CloneRequest,
  signal: AbortSignal,
): Promise<ClonePlanResult> {
  const { deps } = ctx;
  const { store, state } = deps;
  requireArchiveTools(deps);
  const wait = (why: string): ClonePlanResult => ({ kind: 'wait', why });
  const operation = request.kind === 'Move' ? 'move' : 'clone';
  const target = getRequestTarget(request);
  const { stack, archive = null, vars, integrate, skipIntegration, leave } = request;
  if (!ctx.nodeNames.includes(getNodeName(target)))
    return wait(`cannot ${operation} to node ${getNodeName(target)}: it is not in windlass.yaml`);
  const isSameNode = getNodeName(stack) === getNodeName(target);
  if (target === stack)
    return wait(`cannot ${operation} ${stack} without a new name or node: set \`target\` or \`node\``);
  const owner = await findNameConflict(ctx, target);
  if (owner !== null) return wait(`the name ${target} is already used by ${owner}`);
  const applied = store.applied(stack);
  const source =
    applied ?? (archive === null ? null : (await readArchive(requireArchiveTools(deps).archives, archive)).manifest);
  if (source?.runtime === 'swarm')
    return wait(
      `cannot ${operation} ${stack}: it is a Swarm stack; back it up and request a restore with --target ${target} instead`,
    );
  if (!applied && (archive === null || operation === 'move'))
    return wait(
      `stack ${stack} is not deployed${archive === null ? ', and the request names no archive' : ''}${describeNamesakes(ctx, stack)}`,
    );
  if (applied && !isSameNode && archive === null) {
    const why = await findArrivalObstacle(ctx, applied, target, request);
    if (why !== null) return wait(why);
  }
  if (operation === 'move') {
    const consumer = await findConsumer(ctx, stack);
    if (consumer !== null)
      return wait(`stack ${consumer} integrates ${stack}: remove that integration before the move`);
  } else if (applied) {
    // A clone's hooks act on its providers, so they would set the clone's new passwords in the original's database.
    for (const [plug, provider] of Object.entries(
      (await loadStackAtRevision(ctx, applied.revision, stack)).stack.integrate,
    ))
      if (integrate?.[plug] === undefined && !skipIntegration?.includes(plug))
        return wait(
          `${target} would use the data that ${stack} stores in ${provider}: clone ${provider} first and create a new request with --integrate ${plug}=ITS-CLONE, or use ${plug}=${provider} to share the data`,
        );
  }
  // A move keeps the source's current ports, even if the requested archive is older.
  const currentPorts =
    operation === 'move' && applied ? state.archive.syntheticCommits.get(applied.revision)?.ports : undefined;
  const ports = currentPorts || request.ports ? mergePortOverrides(currentPorts, request.ports) : undefined;
  const overrides = {
    ...(vars ? { vars } : {}),
    ...(ports ? { ports } : {}),
    ...(integrate ? { integrate } : {}),
    ...(skipIntegration ? { skipIntegration } : {}),
    ...(request.images ? { images: request.images } : {}),
    ...(request.replay ? { replay: request.replay } : {}),
  };
  const secrets = operation === 'move' ? 'copy' : (request.secrets ?? 'mint');
  let restorePlan: RestorePlan | null = null;
  let archived: ArchivedData | undefined;
  if (archive !== null) {
    // The source and target of a move never run at the same time, so the target can reuse the source's ports.
    const stopped = operation === 'move' && applied ? [applied] : [];
    const restoreRequest = toRestoreRequest(ctx, { operation, stack, target, archive, secrets, overrides }, archive);
    const result = await planTransfer(ctx, restoreRequest, signal, { stopped: isSameNode ? stopped : [] });
    if (result.kind === 'wait') return result;
    restorePlan = result.plan;
    archived = toArchivedData((await readArchive(requireArchiveTools(deps).archives, archive)).manifest, result);
  } else {
    if (usesVaultSecrets(deps, stack)) await deps.vault?.check();
    // Check for conflicts now. The restore planner would only find them after the backup has been taken.
    rejectAmbiguousPorts(
      ports,
      (service) => applied?.desired.services.find(({ name }) => name === service)?.ports.length === 1,
    );
    const running = operation === 'move' || !isSameNode ? null : applied;
    const port = running?.desired.services
      .filter(({ name, replicas }) => replicas > 0 && !Object.hasOwn(ports ?? {}, name))
      .flatMap((service) =>
        service.ports.filter((mapping) => mapping.published > 0).map((mapping) => ({ service, mapping })),
      )[0];
    if (port)
      return wait(
        `port ${port.mapping.published} of service ${port.service.name} is already published by ${stack}: set other \`ports\` for the clone`,
      );
    const fixed = applied && isSameNode ? await listFixedContainerNames(ctx, applied) : [];
    if (operation === 'move' && fixed[0])
      return wait(
        `service ${fixed[0].name} has the fixed container_name ${fixed[0].containerName}, which ${stack} still uses until ${target} is ready: remove it from ${stack} first`,
      );
    const misleading =
      applied &&
      findMisleadingName(
        applied.desired,
        fixed.map(({ name }) => name),
      );
    if (misleading) return wait(misleading);
  }
  // A clone of an archive does not need the node of its original.
  const isChecked =
    applied && (operation === 'move' || archive === null || (await findNodeOutage(ctx, [stack])) === null);
  const storage = isChecked ? await checkTransfer(ctx, applied, { operation, target, leave, archived }, signal) : null;
  // Variables may point a clone to other data. The restore planner checks that once the archive exists.
  const obstacles = operation === 'clone' && vars && !archived ? [] : (storage?.obstacles ?? []);
  if (obstacles.length > 0) return wait(obstacles.join('; '));
  const storageLines = [...(storage?.lines ?? [])];
  if (archive === null) {
    // The restore planner checks the real sizes, but only after the approvals are spent.
    const check = {
      isCold: operation === 'move',
      skipped: operation === 'move' ? storage?.skipped : [],
    };
    const backup = await checkBackup(
      ctx,
      stack,
      { ...check, purpose: 'backup', earlier: await readLastManifest(deps, stack) },
      signal,
    );
    assertSpace([...backup.needs, ...(await listStagingNeeds(ctx, target, backup.data, signal))]);
    storageLines.push(...backup.warnings);
  }
  const plan: ClonePlan = {
    operation,
    stack,
    target,
    archive,
    secrets,
    overrides,
    ...(leave && { leave }),
    live: applied?.desired.digest ?? null,
    restore: restorePlan,
    lines: [],
  };
  if (isMoveToNode(plan)) {
    const git = (await describeReplacement(ctx, stack, target)).replace(/^; /, '');
    return {
      kind: 'plan',
      plan: { ...plan, lines: [...describeClonePlan(plan, undefined, storageLines), ...(git ? [git] : [])] },
    };
  }
  const declared = operation === 'move' ? (await readCurrentFleet(ctx))?.fleet.stacks.get(stack) : undefined;
  return { kind: 'plan', plan: { ...plan, lines: describeClonePlan(plan, declared, storageLines) } };
}

/**
 * Points out deployed stacks of the same name on other nodes. A name without a node in a request file means the stack
 * on `local`, which its author may not expect.
 */
function describeNamesakes({ deps }: OperationContext, stack: string): string {
  const others = deps.store.allApplied().filter(({ project }) => project === getProjectName(stack));
  return others.length === 0
    ? ''
    : `; to mean ${others.map((other) => other.stack).join(' or ')}, name it so in a new request`;
}

/**
 * Finds a reason why the stack cannot run on the target's node, such as a taken port. The restore planner would find it
 * only after the source has stopped.
 */
async function findArrivalObstacle(
  ctx: OperationContext,
  { stack, desired, revision }: Applied,
  target: string,
  { ports = {}, vars, integrate = {}, skipIntegration = [] }: CloneRequest,
): Promise<string | null> {
  const node = getNodeName(target);
  const volume = await findTakenVolume(ctx, target, desired);
  if (volume !== null) return volume;
  for (const [plug, provider] of Object.entries((await loadStackAtRevision(ctx, revision, stack)).stack.integrate))
    if (integrate[plug] === undefined && !skipIntegration.includes(plug))
      return `${stack} integrates ${provider}, which does not move to node ${node}: create a new request with --integrate ${plug}=A-STACK-THERE or --skip-integration ${plug}`;
  // Variables may change the ports and names.
  if (vars) return null;
  const index = await ctx.forStack(target).observer.observe('known');
  // Only networks are checked here. Missing volumes are left to the storage check.
  const network = listMissingExternals(desired, index, []).find(({ kind }) => kind === 'network');
  if (network) return `on node ${node}, ${network.message}`;
  const { containers } = index.observed;
  for (const service of desired.services.filter(({ replicas }) => replicas > 0))
    for (const container of containers) {
      if (container.name === service.containerName) return `container ${container.name} already exists on node ${node}`;
      const taken = service.ports.find((port) =>
        container.ports.some(
          (other) =>
            port.published > 0 &&
            other.published === port.published &&
            other.protocol === port.protocol &&
            (other.hostIp === port.hostIp ||
              [other.hostIp, port.hostIp].some((address) => address === '' || address === '0.0.0.0')),
        ),
      );
      if (taken && !Object.hasOwn(ports, service.name))
        return `port ${taken.published} of service ${service.name} is published by container ${container.name} on node ${node}: free it, or create a new request with --port ${service.name}=PORT`;
    }
  return null;
}

/** `declared` is the source stack of a move, if git declares it. */
function describeClonePlan(
  { operation, stack, target, archive, secrets, restore: restorePlan }: ClonePlan,
  declared: LoadedStack | undefined,
  storage: readonly string[] = [],
): readonly string[] {
  return [
    `${operation} ${stack} to ${target}`,
    ...(operation === 'move'
      ? [
          archive === null
            ? `${stack} is stopped and archived; it stays stopped while ${target} is created from that archive`
            : `${stack} is stopped and ${target} is created from the requested archive; newer data remains only in the volumes of ${stack}`,
          getNodeName(stack) === getNodeName(target)
            ? `if ${target} does not become ready, ${stack} is restarted unchanged`
            : `if ${target} does not become ready, it is removed and ${stack} is restarted; what ${target} wrote is kept`,
        ]
      : archive === null
        ? [`${stack} is backed up first, and ${target} is created from that archive; ${stack} stays deployed`]
        : []),
    ...storage,
    secrets === 'copy'
      ? `the secrets of ${stack} are copied`
      : `the secrets of ${stack} are not copied: generated secrets get new values, and data rebuilt from a dump uses them; copied volumes keep any old secret stored inside them, such as a database password; env and secret files are copied unchanged`,
    ...(restorePlan?.lines ?? []),
    ...(operation === 'move'
      ? [
          `once ${target} is ready, ${stack} is uninstalled and held; its volumes stay and are listed as orphaned`,
          ...(declared === undefined
            ? []
            : [
                `git still declares ${stack}: run ${formatGitRemove(declared)} after the move, or the next change to it redeploys ${stack} on its old volumes alongside ${target}`,
              ]),
        ]
      : []),
  ];
}

/**
 * Lists the services with a literal `container_name`, which would collide under any stack name. The restore planner checks
 * interpolated names once the archive exists.
 */
async function listFixedContainerNames(ctx: OperationContext, { stack, revision, desired }: Applied) {
  const fixed = desired.services.filter(({ replicas, containerName }) => replicas > 0 && containerName !== null);
  if (fixed.length === 0) return [];
  const { layout, files } = (await loadStackAtRevision(ctx, revision, stack)).stack;
  const texts = layout.kind === 'app' ? [layout.app.template.text] : [];
  for (const path of layout.kind === 'compose' ? layout.files : []) {
    const file = files.find((candidate) => candidate.path === path);
    if (file) texts.push(Buffer.from(await ctx.deps.source.blob(file.oid, MAX_PROJECT_FILE_BYTES)).toString('utf8'));
  }
  const documents = texts.map((text) => parseDocument('compose.yaml', text).parsed?.value);
  return fixed.filter(({ name, containerName }) =>
    documents.some((file) => getAt(file, ['services', name, 'container_name']) === containerName),
  );
}

/**
 * Describes what already uses a stack name, or returns null. Leftover volumes count, since the new stack would mount
 * them. It would not mount those that keep the data of a failed restore.
 */
export async function findNameConflict(ctx: OperationContext, target: string): Promise<string | null> {
  const { store, state } = ctx.deps;
  if (store.applied(target)) return 'a deployed stack';
  if (store.attempt(target)) return 'an unfinished deploy';
  const { observed } = await ctx.forStack(target).observer.observe('known');
  const project = getProjectName(target);
  const container = observed.containers.find((container) => container.project === project);
  if (container) return `container ${container.name}`;
  const volume = observed.volumes.find(
    (candidate) => candidate.project === project && !isUndoneData(state, target, candidate.name),
  );
  return volume ? `volume ${volume.name}` : null;
}

/** Finds a declared or deployed stack that integrates the provider. */
async function findConsumer(ctx: OperationContext, provider: string): Promise<string | null> {
  const uses = (consumer: { readonly integrate: Readonly<Record<string, string>> } | undefined): boolean =>
    consumer !== undefined && Object.values(consumer.integrate).includes(provider);
  const live = await readCurrentFleet(ctx);
  for (const consumer of live?.fleet.stacks.values() ?? []) if (uses(consumer)) return consumer.name;
  for (const { stack, revision } of ctx.deps.store.allApplied())
    if (stack !== provider && uses((await ctx.reader.read(revision)).fleet.stacks.get(stack))) return stack;
  return null;
}

/**
 * Formats the command that removes the stack from git. It names the whole project directory, because a Compose project
 * is discovered even without a Stack document.
 */
export const formatGitRemove = ({ layout, place }: LoadedStack): string =>
  layout.kind === 'compose' && layout.directory !== ''
    ? `\`git rm -r ${layout.directory}\``
    : `\`git rm ${place.file}\``;
