// The two steps of a manual prune: review the list, then confirm it by its digest.

import { Fault } from '../../core/fault.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { UNINSTALL_PHASES, type UninstallPhase } from '../../operations/lifecycle/uninstall.ts';
import type { OrphanedVolume } from '../../state/records/volume.ts';
import type { Call, Detailed, StackInput } from '../call.ts';
import { notifyController } from '../system/controller-link.ts';
import type { FaultSummary } from './plan-result.ts';
import { previewPrune, pruneStacks } from './prune.ts';

export interface PruneInput {
  /** If empty, all undeclared stacks. A named stack is pruned even with `prune: false`. */
  readonly stacks: readonly string[];
  /** The hook phase that the named stacks are removed without. */
  readonly skipHook?: string | undefined;
}

export interface PruneReview {
  readonly removable: readonly string[];
  readonly kept: readonly string[];
  /** The undeclared stacks that were created by a request and were never in git. */
  readonly byRequest: readonly string[];
  /** The reason why the stacks are not pruned automatically. */
  readonly guard: string | null;
  readonly digest: string;
  /** For each stack whose uninstall hooks cannot run, the reason. */
  readonly lostHooks: Readonly<Record<string, string>>;
  readonly orphans: readonly OrphanedVolume[];
}

export interface PruneResult {
  readonly removed: readonly RunRecord[];
  readonly failures: readonly (StackInput & FaultSummary)[];
}

function parseSkippedHook({ stacks, skipHook }: PruneInput): UninstallPhase | undefined {
  if (skipHook === undefined) return undefined;
  const phase = UNINSTALL_PHASES.find((name) => name === skipHook);
  if (phase === undefined) throw new Fault('USAGE', `--skip-hook takes ${UNINSTALL_PHASES.join(' or ')}`);
  if (stacks.length === 0) throw new Fault('USAGE', '--skip-hook needs the name of each stack that it applies to');
  return phase;
}

export async function reviewPrune(
  ctx: OperationContext,
  input: PruneInput,
): Promise<Detailed<PruneReview, Awaited<ReturnType<typeof previewPrune>>>> {
  parseSkippedHook(input);
  const details = await previewPrune(ctx, input.stacks);
  const { prunePlan, byRequest, lostHooks, orphans, blocker } = details;
  return {
    result: {
      removable: prunePlan.removable.map(({ stack }) => stack),
      kept: prunePlan.kept.map(({ stack }) => stack),
      byRequest,
      guard: blocker?.message ?? prunePlan.guard,
      digest: prunePlan.digest,
      lostHooks: Object.fromEntries(lostHooks),
      orphans,
    },
    details,
  };
}

export async function confirmPrune(
  ctx: OperationContext,
  input: PruneInput & { readonly digest: string },
  { stop, signal }: Call,
): Promise<Detailed<PruneResult, ReadonlyMap<string, Fault>>> {
  const { removed, failures } = await pruneStacks(
    ctx,
    input.digest,
    stop,
    signal,
    input.stacks,
    parseSkippedHook(input),
  );
  // The controller is woken, because a new stack may be waiting for a name or a port of a pruned stack, or for its own
  // earlier deployment to be removed.
  if (removed.length > 0) await notifyController(ctx, '');
  return {
    result: { removed, failures: [...failures].map(([stack, { code, message }]) => ({ stack, code, message })) },
    details: failures,
  };
}
