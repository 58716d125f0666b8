// Runs a restore as one resumable step of a larger operation.
import { Fault } from '../../core/fault.ts';
import type { RestorePlan } from '../../state/records/restore-plan.ts';
import type { OperationContext } from '../context.ts';
import { type RestoreOptions, restore, resumeRestore } from './restore.ts';
import { isTransientRestoreError } from './restore-record.ts';

/**
 * Resumes an unfinished restore. One that was rolled back after a transient error starts again under a new ID. Any
 * other failure is thrown after the rollback.
 */
export async function runOrResumeRestore(
  ctx: OperationContext,
  plan: RestorePlan,
  options: RestoreOptions & { readonly id: string },
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    const id = attempt === 1 ? options.id : `${options.id}-${attempt}`;
    const existing = ctx.deps.state.request.restores.get(id);
    if (existing === null) {
      // The rollback may have changed the target's digest, because it redeployed with the providers' current secrets.
      const live = attempt > 1 && plan.live !== null ? ctx.deps.store.applied(plan.target)?.desired.digest : undefined;
      await restore(ctx, live === undefined ? plan : { ...plan, live }, { ...options, id });
    }
    if (existing?.endedAtMs === 0) await resumeRestore(ctx, id, options);
    const record = ctx.deps.state.request.restores.get(id);
    if (record?.phase === 'done') return;
    const { code = 'RESTORE_FAILED', message = `the restore of ${plan.target} failed and was rolled back` } =
      record?.fault ?? {};
    if (!isTransientRestoreError(code)) throw new Fault('RESTORE_FAILED', message);
  }
}
