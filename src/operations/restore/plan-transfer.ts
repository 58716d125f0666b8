// Plans a restore whose target may be on another node than the archived stack.
import type { Applied } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RestoreRequest } from '../../state/records/restore-plan.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import { copyImages } from '../images/copy-images.ts';
import { findNodeOutage } from '../runtime/node-outage.ts';
import { findTakenData, findTakenVolume } from './free-target.ts';
import type { RestoredArchive } from './plan/other-owners.ts';
import { planRestore } from './plan/plan-restore.ts';
import type { RestorePlanResult } from './plan/restore-plan.ts';

export interface TransferOptions {
  readonly plannedProviders?: ReadonlyMap<string, string>;
  readonly stopped?: readonly Applied[];
  /** The archives of the recovery that this restore is a part of. */
  readonly members?: readonly RestoredArchive[];
  /** Set if the archived stack's node must not be contacted. */
  readonly isSourceDead?: boolean;
}

/**
 * Plans like `planRestore`. If the stack is new on the target's node, its images are copied from the old node, and the
 * request waits if it would replace any data on the new one.
 */
export async function planTransfer(
  ctx: OperationContext,
  request: RestoreRequest,
  signal: AbortSignal,
  { plannedProviders, stopped, members, isSourceDead }: TransferOptions = {},
): Promise<RestorePlanResult> {
  const { stack, target = stack } = request;
  const plan = async (): Promise<RestorePlanResult> => {
    const result = await planRestore(ctx, request, signal, plannedProviders, stopped, members);
    // In a recovery, another stack may create what is missing.
    if (result.kind === 'wait' || plannedProviders || result.missing.length === 0) return result;
    return { kind: 'wait', why: result.missing.map(({ message }) => message).join('; ') };
  };
  if (getNodeName(stack) === getNodeName(target) || ctx.deps.store.applied(target)) return plan();
  const { manifest } = await readArchive(requireArchiveTools(ctx.deps).archives, request.archive);
  const volume = await findTakenVolume(ctx, target, manifest);
  if (volume !== null) return { kind: 'wait', why: volume };
  const canCopy = !isSourceDead && request.images !== 'current' && ctx.nodeNames.includes(getNodeName(stack));
  if (
    canCopy &&
    !ctx.deps.settings.plansQuickly &&
    manifest.stack === stack &&
    (await findNodeOutage(ctx, [stack])) === null
  ) {
    const pins = manifest.images.flatMap(({ reference, imageId, digest }) =>
      imageId === null ? [] : { reference, id: imageId, digest },
    );
    await copyImages(ctx.forStack(stack), ctx.forStack(target), pins, signal);
  }
  const result = await plan();
  const why = result.kind === 'plan' ? await findTakenData(ctx, result.plan, signal) : null;
  return why === null ? result : { kind: 'wait', why };
}
