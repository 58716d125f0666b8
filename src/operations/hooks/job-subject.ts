// Loads the revision that a job or command outside any hook runs in.
import type { JobSpec } from '../../core/hook/job.ts';
import { parseJobMount } from '../../core/hook/mount.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { OperationContext } from '../context.ts';
import { pinResolved } from '../images/pin-model.ts';
import { writePlaintext } from '../sops/plaintext.ts';
import { type HookSubject, loadDeployedSubject } from './load-revision.ts';

export async function loadJobSubject(
  ctx: OperationContext,
  applied: Applied,
  job: JobSpec,
  signal: AbortSignal,
): Promise<HookSubject> {
  const { deps } = ctx;
  let { stack, snapshot, resolved } = await loadDeployedSubject(ctx, applied, signal);
  // If no hook or schedule uses the job, no deploy has checked or decrypted its mounts, so do that now.
  if (job.context === 'container' && job.volumes?.some((text) => parseJobMount(text)?.kind === 'bind')) {
    stack = { ...stack, jobs: { ...stack.jobs, [job.name]: { ...stack.jobs[job.name]!, manual: true } } };
    const { desired } = await ctx.resolver.resolveForJob(stack, snapshot, undefined, signal);
    if (desired.decryptedJobVolumes) await writePlaintext(deps, desired);
    resolved = { ...resolved, desired };
  }
  // Use the deployed images. Resolving the revision as for a hook gives those of the unfinished update.
  if (deps.store.attempt(stack.name)?.imageUpdates) resolved = pinResolved(resolved, applied.images ?? {}, deps.engine);
  return { stack, snapshot, resolved, runningRevision: 'this' };
}
