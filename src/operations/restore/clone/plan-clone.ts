// Plans a clone or move and checks for conflicts with the source stack.

import { listVolumesToCreate } from '../../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import type { ComposeProject } from '../../../core/compose/project.ts';
import { getRequestTarget } from '../../../core/spec/kinds/request.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import { canonicalJson, sha256 } from '../../../engine/digest.ts';
import type { ClonePlan } from '../../../state/records/clone.ts';
import type { RestorePlan, RestoreRequest } from '../../../state/records/restore-plan.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { readLastManifest } from '../../backup/blob-writer.ts';
import type { OperationContext } from '../../context.ts';
import { isRolledBack } from '../../reconcile/wanted-version.ts';
import { usesVaultSecrets } from '../../resolve/cache.ts';
import { findNodeOutage } from '../../runtime/node-outage.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { checkBackup } from '../plan/backup-needs.ts';
import { assertSpace, listStagingNeeds } from '../plan/free-space.ts';
import { mergePortOverrides } from '../plan/overrides.ts';
import { computeRestoreDigest } from '../plan/plan-restore.ts';
import { planTransfer } from '../plan-transfer.ts';
import { listArchivedGlobs } from '../switch/excluded-paths.ts';
import { type CloneRequest, findSourceConflict, findTransferObstacle } from './clone-obstacles.ts';
import { describeReplacement, FOLLOW_GIT } from './follow-stack.ts';
import { type ArchivedData, checkTransfer } from './transfer-storage.ts';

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
  const { archives } = requireArchiveTools(deps);
  const wait = (why: string): ClonePlanResult => ({ kind: 'wait', why });
  const draft = draftClonePlan(ctx, request);
  const { operation, stack, target, archive } = draft;
  const obstacle = await findTransferObstacle(ctx, draft, request);
  if (obstacle !== null) return wait(obstacle);
  if (archive === null) {
    if (usesVaultSecrets(deps, stack)) await deps.vault?.check();
    const conflict = await findSourceConflict(ctx, draft, signal);
    return conflict ? wait(conflict) : completeClonePlan(ctx, draft, undefined, signal);
  }
  // The source and target of a move never run at the same time, so the target can reuse the source's ports.
  const applied = deps.store.applied(stack);
  const stopped = operation === 'move' && applied && getNodeName(stack) === getNodeName(target) ? [applied] : [];
  const result = await planTransfer(ctx, toRestoreRequest(ctx, draft, archive), signal, { stopped });
  if (result.kind === 'wait') return result;
  const archived = toArchivedData((await readArchive(archives, archive)).manifest, result);
  return completeClonePlan(ctx, { ...draft, restore: result.plan }, archived, signal);
}

/** Returns the plan without its restore and its description. */
function draftClonePlan({ deps: { store, state } }: OperationContext, request: CloneRequest): ClonePlan {
  const operation = request.kind === 'Move' ? 'move' : 'clone';
  const target = getRequestTarget(request);
  const { stack, archive = null, vars, integrate, skipIntegration, leave } = request;
  const applied = store.applied(stack);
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
    ...(request.isolated === undefined ? {} : { isolated: request.isolated }),
    ...(request.replay ? { replay: request.replay } : {}),
  };
  const secrets = operation === 'move' ? 'copy' : (request.secrets ?? 'mint');
  return {
    operation,
    stack,
    target,
    archive,
    secrets,
    overrides,
    ...(leave && { leave }),
    live: applied?.desired.digest ?? null,
    restore: null,
    lines: [],
  };
}

/** Checks what happens to each mount, and describes the plan. */
async function completeClonePlan(
  ctx: OperationContext,
  plan: ClonePlan,
  archived: ArchivedData | undefined,
  signal: AbortSignal,
): Promise<ClonePlanResult> {
  const { deps } = ctx;
  const { operation, stack, target, archive, leave, overrides } = plan;
  const applied = deps.store.applied(stack);
  // A clone of an archive does not need the node of its original.
  const isChecked =
    applied && (operation === 'move' || archive === null || (await findNodeOutage(ctx, [stack])) === null);
  const storage = isChecked ? await checkTransfer(ctx, applied, { operation, target, leave, archived }, signal) : null;
  // Variables may point a clone to other data. The restore planner checks that once the archive exists.
  const obstacles = operation === 'clone' && overrides.vars && !archived ? [] : (storage?.obstacles ?? []);
  if (obstacles.length > 0) return { kind: 'wait', why: obstacles.join('; ') };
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
 * Formats the command that removes the stack from git. It names the whole project directory, because a Compose project
 * is discovered even without a Stack document.
 */
export const formatGitRemove = ({ layout, place }: LoadedStack): string =>
  layout.kind === 'compose' && layout.directory !== ''
    ? `\`git rm -r ${layout.directory}\``
    : `\`git rm ${place.file}\``;
