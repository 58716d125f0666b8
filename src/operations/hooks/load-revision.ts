// Loads the stack revision that a hook phase runs against, and detects when its commit is permanently lost.
import { Fault } from '../../core/fault.ts';
import { selectOperationPhases } from '../../core/hook/select-phases.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Model } from '../../core/state/desired.ts';
import type { OperationContext } from '../context.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { Resolved } from '../resolve/resolved.ts';
import { isObjectMissing } from '../source/accept-revision.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { type HookPreview, previewPhases } from './due-phases.ts';

/** The stack, at a specific commit, that a phase runs against. */
export interface HookSubject {
  readonly stack: LoadedStack;
  readonly snapshot: FleetSnapshot;
  readonly resolved: Resolved;
  /**
   * Whose containers are running: the previously deployed revision's (before a change) or this revision's (after it).
   */
  readonly runningRevision: 'deployed' | 'this';
}

/** Throws NOT_FOUND if the commit has no valid stack of that name. */
export async function loadStackAtRevision(
  ctx: OperationContext,
  revision: string,
  name: string,
): Promise<{ readonly snapshot: FleetSnapshot; readonly stack: LoadedStack }> {
  const snapshot = await ctx.reader.read(revision);
  const stack = snapshot.fleet.stacks.get(name);
  if (!stack) throw new Fault('NOT_FOUND', `stack ${name} is missing or invalid in commit ${revision.slice(0, 12)}`);
  return { snapshot, stack };
}

/** Loads the stack as it was last deployed, which also works when git no longer declares it. */
export async function loadDeployedSubject(
  ctx: OperationContext,
  applied: Applied,
  signal: AbortSignal,
): Promise<HookSubject> {
  const { snapshot, stack } = await loadStackAtRevision(ctx, applied.revision, applied.stack);
  return {
    stack,
    snapshot,
    resolved: await ctx.forStack(stack).resolver.resolve(stack, snapshot, signal, { keepsValues: true }),
    runningRevision: 'deployed',
  };
}

const RETRY_DELAY_MS = 1_000;
/**
 * Returns true only if the loss is certain: the source has no such commit, or this version of Windlass rejects its
 * contents. A subprocess failure proves nothing, and a Compose error cannot be distinguished from one. Missing or
 * corrupt objects within an existing commit do not count either, because they can be fetched again.
 */
export const isCommitLost = (error: unknown, commit: string): error is Error =>
  error instanceof InvalidStack
    ? !isComposeError(error)
    : (error instanceof Fault && error.code === 'NOT_FOUND') || isObjectMissing(error, commit);

const isComposeError = ({ diagnostics }: InvalidStack): boolean =>
  diagnostics.some(({ code }) => code.startsWith('COMPOSE_'));

const isUnreadable = (error: unknown): boolean =>
  error instanceof InvalidStack ||
  (error instanceof Fault && (error.code === 'GIT_OBJECT_MISSING' || error.code === 'NOT_FOUND'));

/** Loads the stack as it was last deployed, or returns the reason why that declaration is lost. */
export async function tryLoadDeployedSubject(
  ctx: OperationContext,
  applied: Applied,
  signal: AbortSignal,
): Promise<HookSubject | { readonly lost: string }> {
  for (let tries = 1; ; tries++)
    try {
      return await loadDeployedSubject(ctx, applied, signal);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      if (tries > 1) {
        if (isCommitLost(error, applied.revision)) return { lost: describeLoss(ctx, applied, error) };
        throw error instanceof InvalidStack ? createResolveFault(ctx, applied, error) : error;
      }
      // Retry once before treating the commit as lost, because most such errors are transient.
      await ctx.deps.clock.sleep(RETRY_DELAY_MS, signal);
    }
}

const createResolveFault = ({ deps }: OperationContext, { stack, revision }: Applied, error: InvalidStack): Fault =>
  new Fault(
    'COMPOSE_FAILED',
    `cannot prepare the hooks of ${stack} at commit ${revision.slice(0, 12)}: ${deps.redact(error.message)}`,
    {
      data: {
        cure: 'the controller retries automatically; if Compose keeps rejecting this commit, deploy one that it accepts and try again',
      },
      cause: error,
    },
  );

const describeLoss = ({ deps }: OperationContext, { revision }: Applied, error: Error): string =>
  `the deployed commit ${revision.slice(0, 12)} ${error instanceof InvalidStack ? 'can no longer be read' : 'is lost'}: ${deps.redact(error.message)}`;

/**
 * Lists the hooks that an uninstall would run, from the declaration alone. If they cannot run, `lost` gives the reason.
 */
export async function previewUninstall(
  ctx: OperationContext,
  applied: Applied,
): Promise<{ readonly hooks: readonly HookPreview[]; readonly lost: string | null }> {
  if (!applied.hooks) return { hooks: [], lost: null };
  try {
    const { snapshot, stack } = await loadStackAtRevision(ctx, applied.revision, applied.stack);
    return { hooks: previewPhases(stack, snapshot, selectOperationPhases('uninstall')), lost: null };
  } catch (error) {
    if (isCommitLost(error, applied.revision)) return { hooks: [], lost: describeLoss(ctx, applied, error) };
    throw error;
  }
}

/** Loads the stack's Compose model at a commit. */
export async function loadModelAtRevision(
  ctx: OperationContext,
  revision: string,
  name: string,
  signal: AbortSignal,
): Promise<Model> {
  const { snapshot, stack } = await loadStackAtRevision(ctx, revision, name);
  return (await ctx.forStack(stack).resolver.resolve(stack, snapshot, signal, { keepsValues: true })).model(signal);
}
