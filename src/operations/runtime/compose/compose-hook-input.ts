// Loads what is needed to stop and start the deployed services that have lifecycle hooks.
import { withoutPreStartHooks } from '../../../core/compose/edit-model.ts';
import { hasComposeHooks } from '../../../core/diff/compose-hooks.ts';
import { asFault, Fault } from '../../../core/fault.ts';
import type { Applied } from '../../../core/state/applied.ts';
import type { UpInput } from '../../../ports/container-engine.ts';
import type { OperationContext } from '../../context.ts';
import { loadPinnedModel } from '../../images/pin-model.ts';
import type { StopSettings } from './stop-service.ts';

export interface ComposeHookInput {
  /** The services with `pre_start`, `post_start` or `pre_stop` hooks. */
  readonly hooked: ReadonlySet<string>;
  /** The input for Compose. Null if no service needs it, or if the deployed model cannot be loaded. */
  readonly up: Omit<UpInput, 'services' | 'forceRecreate'> | null;
  /** Why the deployed model cannot be loaded. The stack can still be stopped and started, without the hooks. */
  readonly loadError: string | null;
}

export async function loadComposeHookInput(
  ctx: OperationContext,
  applied: Applied | null,
  signal: AbortSignal,
  /** Set if the model is needed even for a stack without hooks. */
  isNeeded = false,
): Promise<ComposeHookInput> {
  const hooked = new Set(applied?.desired.services.filter(hasComposeHooks).map((service) => service.name));
  if (!applied || (hooked.size === 0 && !isNeeded)) return { hooked, up: null, loadError: null };
  const skipHooks = (reason: string): ComposeHookInput => ({ hooked, up: null, loadError: reason });
  const commit = applied.revision.slice(0, 12);
  try {
    const snapshot = await ctx.reader.read(applied.revision);
    const loaded = snapshot.fleet.stacks.get(applied.stack);
    if (!loaded) return skipHooks(`the deployed commit ${commit} has no valid stack ${applied.stack}`);
    const resolved = await ctx.resolver.resolve(loaded, snapshot, signal, { keepsValues: true });
    if (resolved.desired.digest !== applied.desired.digest)
      return skipHooks(
        `commit ${commit} now resolves differently than when it was deployed; the next deploy fixes this`,
      );
    const { project, projectDir } = resolved.desired;
    const model = withoutPreStartHooks(await loadPinnedModel(ctx, resolved, signal), applied.failedOneShots ?? []);
    return { hooked, up: { project, projectDir, model, signal }, loadError: null };
  } catch (error) {
    signal.throwIfAborted();
    const message = ctx.deps.redact(asFault(error, 'COMPOSE_FAILED').message);
    return skipHooks(`cannot load the deployed revision: ${message}`);
  }
}

/** Returns the settings with which a deployed stack runs its `pre_stop` hooks. */
export const createStopSettings = ({ desired }: Applied, load: () => Promise<ComposeHookInput>): StopSettings => ({
  desired,
  async model() {
    const { up, loadError } = await load();
    if (!up) throw new Fault('COMPOSE_FAILED', loadError ?? 'the deployed revision has no lifecycle hooks');
    return up.model;
  },
});
