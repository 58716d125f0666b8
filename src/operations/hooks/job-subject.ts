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
  // No deploy has checked or decrypted the mounts of a job that nothing else uses.
  if (job.context === 'container' && job.volumes?.some((text) => parseJobMount(text)?.kind === 'bind')) {
    stack = { ...stack, jobs: { ...stack.jobs, [job.name]: { ...stack.jobs[job.name]!, manual: true } } };
    const { desired } = await ctx.resolver.resolveForJob(stack, snapshot, undefined, signal);
    if (desired.decryptedJobVolumes) await writePlaintext(deps, desired);
    resolved = { ...resolved, desired };
  }
  // A hook would get the images of the unfinished update.
  if (deps.store.attempt(stack.name)?.imageUpdates) resolved = pinResolved(resolved, applied.images ?? {}, deps.engine);
  return { stack, snapshot, resolved, runningRevision: 'this' };
}
