// Decides whether a newer revision or a suspension stops a phase.
import { isActionFixed } from '../../core/diff/job-fixes.ts';
import type { HookAction } from '../../core/hook/action.ts';
import { type HookPhase, isPrePhase } from '../../core/hook/phase.ts';
import type { HookRun } from '../../core/hook/run-state.ts';
import { renderHooks } from '../../core/render/hooks.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { HookResult } from '../../hooks/result.ts';
import type { HookHandle } from '../../hooks/run.ts';
import type { OperationContext } from '../context.ts';
import { selectActiveHold } from '../guards/active-holds.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { digestDeclaration } from './hooks-digest.ts';

export const NEWER_REVISION_MESSAGE = 'a newer revision arrived';
export const SUSPENDED_MESSAGE = 'the stack was suspended';

export const isSuspended = ({ deps: { store, clock } }: OperationContext, stack: LoadedStack): boolean =>
  selectActiveHold(stack, store.holds(stack.name), clock.nowMs())?.kind === 'suspended';

export const isHealed = (ctx: OperationContext, stack: LoadedStack): boolean =>
  stack.drift === 'heal' && !isSuspended(ctx, stack);

/** A newer revision can supersede these operations until they start to change the stack. */
const SUPERSEDABLE_OPERATIONS: ReadonlySet<string> = new Set(['deploy', 'install', 'update', 'scale', 'rollback']);
export const canBeSuperseded = ({ phase, operation }: HookRun): boolean =>
  isPrePhase(phase) && SUPERSEDABLE_OPERATIONS.has(operation);

/**
 * Applies the same rule as a running deploy: a changed declaration supersedes the run, but an invalid one does not. A
 * rollback supersedes the revision that it reverts, and is itself superseded once git moves on from that revision.
 */
export async function isSuperseded(
  ctx: OperationContext,
  stack: LoadedStack,
  newest: FleetSnapshot | null,
): Promise<boolean> {
  if (!newest || newest.fleet.broken.has(stack.name)) return false;
  // If the revisions of a rollback cannot be read, compare with the newest declaration.
  const snapshot = await ctx.revisions.findEffectiveSnapshot(stack.name, newest).catch(() => newest);
  const wanted = snapshot.fleet.stacks.get(stack.name);
  return !wanted || digestDeclaration(wanted) !== digestDeclaration(stack);
}

export interface Supervision {
  readonly stack: LoadedStack;
  readonly phase: HookPhase;
  isSuperseded(): boolean | Promise<boolean>;
  /** Returns the newer commit, which may fix the running action. */
  findFix(): FleetSnapshot | null | Promise<FleetSnapshot | null>;
  /** Called with an action that the newer commit has to wait for. */
  onBlocked?(action: HookAction): void;
}

const POLL_MS = 500;
/** How long a running action may go on although a newer commit has changed it, because it may be about to finish. */
const FIXED_ACTION_GRACE_MS = 5_000;

/**
 * Waits for the result of a deploy's hook phase. If a newer commit arrives, the phase stops waiting, and a running
 * action that the commit corrects is interrupted.
 */
export async function supervisePhase(
  { deps: { clock } }: OperationContext,
  handle: HookHandle,
  { stack, phase, isSuperseded, findFix, onBlocked }: Supervision,
): Promise<HookResult> {
  const ended = new AbortController();
  const watch = async (): Promise<void> => {
    while (!(await isSuperseded())) await clock.sleep(POLL_MS, ended.signal);
    ended.signal.throwIfAborted();
    handle.supersede(NEWER_REVISION_MESSAGE);
    handle.endWaits(NEWER_REVISION_MESSAGE);
    for (let previous: HookAction | null = null, runningMs = 0; ; previous = handle.getRunningAction()) {
      await clock.sleep(POLL_MS, ended.signal);
      const fleet = (await findFix())?.fleet;
      const action = handle.getRunningAction();
      runningMs = action === previous ? runningMs + POLL_MS : 0;
      if (!action || ended.signal.aborted) continue;
      const newer = fleet?.stacks.get(stack.name);
      const rendered = fleet && newer && { files: newer.files, ...renderHooks(newer, fleet.stacks, phase) };
      if (rendered?.diagnostics.length !== 0 || !isActionFixed(action, stack, rendered)) onBlocked?.(action);
      else if (runningMs >= FIXED_ACTION_GRACE_MS) return handle.interrupt(NEWER_REVISION_MESSAGE);
    }
  };
  // The watch ends by the abort of its sleep. After any other error, the phase simply runs to its end.
  watch().catch(() => {});
  return handle.result.finally(() => ended.abort());
}
