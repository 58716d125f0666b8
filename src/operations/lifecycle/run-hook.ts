// Runs one hook phase on the operator's request, without affecting the stored progress of any deploy.

import { Fault } from '../../core/fault.ts';
import { flattenActions } from '../../core/hook/action.ts';
import type { HookPhase } from '../../core/hook/phase.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { stackNotDeployedFault, unknownStackFault } from '../../core/spec/unknown-stack.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { HookRecord } from '../../core/status/event.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { withStackRun } from '../guards/with-stack-run.ts';
import { renderPhaseActions } from '../hooks/due-phases.ts';
import { computeHooksDigest } from '../hooks/hooks-digest.ts';
import { type HookSubject, tryLoadDeployedSubject } from '../hooks/load-revision.ts';
import { clearHookRun, toHookRecord } from '../hooks/run-history.ts';
import { type PhaseOptions, runPhase } from '../hooks/run-phase.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { recordVanished } from '../start-check/manual-start.ts';
import { finishInterruptedWork } from './resume-interrupted.ts';

/**
 * Uses the deployed revision, or `snapshot` if the first deploy failed. Returns null if the phase has no actions.
 * Throws NOT_FOUND if no deploy was ever started, because the actions would have nothing to work on.
 */
export async function runHookManually(
  parent: OperationContext,
  snapshot: FleetSnapshot,
  name: string,
  phase: HookPhase,
  { action, ...options }: PhaseOptions & { readonly action?: string | undefined },
): Promise<HookRecord | null> {
  const { store } = parent.deps;
  const applied = store.applied(name);
  const declared = snapshot.fleet.stacks.get(name);
  if (!applied && !declared) {
    const broken = snapshot.fleet.broken.get(name);
    throw broken ? new InvalidStack(broken) : unknownStackFault(name, snapshot.fleet, snapshot.revision);
  }
  if (!isInInventory(parent.deps, name)) throw stackNotDeployedFault(name);
  const ctx = parent.forStack(name);
  const { deps } = ctx;
  const access = { signal: options.signal, fallback: 'HOOK_FAILED' } as const;
  return withStackRun(deps, { operation: 'hooks', stack: name }, access, async (signal, run) => {
    await finishInterruptedWork(ctx, name, { ...options, signal });
    const subject = applied
      ? await loadSubject(ctx, applied, snapshot, signal)
      : await resolveDeclaredSubject(ctx, declared!, snapshot, signal, true);
    const selection = action === undefined ? {} : selectAction(subject, phase, action);
    // A hook may create vanished storage anew, after which nothing would prove the loss.
    if (applied)
      await recordVanished(
        ctx,
        applied,
        applied.desired.services.map((service) => service.name),
      );
    const { startedAtMs } = run.start({
      operation: phase === 'test' ? 'test' : 'hook',
      trigger: 'cli',
      revision: subject.snapshot.revision.commit,
      digest: subject.resolved.desired.digest,
      hooks: [],
    });
    const identity = { operation: 'by-hand', phase, attempt: startedAtMs };
    const result = await runPhase(ctx, { ...subject, runningRevision: 'this' }, identity, {
      ...options,
      ...selection,
      signal,
    });
    if (!result) {
      run.finish('succeeded', 'the phase has no actions');
      return null;
    }
    const record = toHookRecord(result.state);
    // The history must hold the phase's result before its journal is deleted.
    run.addHook(record);
    clearHookRun(ctx, result, subject.stack);
    if (result.fault) throw result.fault;
    return record;
  });
}

function selectAction({ stack, snapshot }: HookSubject, phase: HookPhase, id: string): Pick<PhaseOptions, 'remainder'> {
  const action = flattenActions(renderPhaseActions(stack, snapshot, phase).actions).find((other) => other.id === id);
  if (action) return { remainder: { actions: [action], outputs: {} } };
  throw new Fault('NOT_FOUND', `${phase} of ${stack.name} has no action ${id}`, {
    data: { cure: `\`windlass hooks show ${stack.name} ${phase}\` lists the numbers` },
  });
}

/**
 * Loads the deployed revision. If its commit is lost, the current declaration is used, provided that it is identical.
 */
async function loadSubject(
  ctx: OperationContext,
  applied: Applied,
  snapshot: FleetSnapshot,
  signal: AbortSignal,
): Promise<HookSubject> {
  const subject = await tryLoadDeployedSubject(ctx, applied, signal);
  if (!('lost' in subject)) return subject;
  const stack = snapshot.fleet.stacks.get(applied.stack);
  if (stack) {
    const declared = await resolveDeclaredSubject(ctx, stack, snapshot, signal, false);
    const isSame =
      declared.resolved.desired.digest === applied.desired.digest && computeHooksDigest(stack) === applied.hooks;
    if (isSame) return declared;
  }
  const help =
    stack || snapshot.fleet.broken.has(applied.stack)
      ? `run \`windlass apply --stack ${applied.stack}\` to deploy the current revision, then run its hooks`
      : 'git no longer declares the stack: run `windlass prune` to remove it without running its hooks';
  throw new Fault('GIT_OBJECT_MISSING', `cannot run hooks of ${applied.stack}: ${subject.lost}`, {
    data: { cure: help },
  });
}

async function resolveDeclaredSubject(
  ctx: OperationContext,
  stack: LoadedStack,
  snapshot: FleetSnapshot,
  signal: AbortSignal,
  mint: boolean,
): Promise<HookSubject> {
  return {
    stack,
    snapshot,
    resolved: await ctx.resolver.resolve(stack, snapshot, signal, { mint, keepsValues: true }),
    runningRevision: 'this',
  };
}
