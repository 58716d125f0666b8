// Brings the data that the target of a failed move has written back to the source.
import { encodeManifest, MANIFEST_VERSION } from '../../../core/archive/manifest.ts';
import { asFault, Fault } from '../../../core/fault.ts';
import { takeNextOrder } from '../../../state/archive-order.ts';
import type { ClonePlan } from '../../../state/records/clone.ts';
import { listUndoneWrites, releaseUndoneWrites } from '../../../state/undone-writes.ts';
import { findUnfinishedRestore } from '../../../state/unfinished-restores.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import { findInterruption } from '../../runtime/node-outage.ts';
import { planRestore } from '../plan/plan-restore.ts';
import { runOrResumeRestore } from '../run-or-resume.ts';
import { FOLLOW_GIT } from './follow-stack.ts';
import type { MoveContext } from './move.ts';

/** Describes the data that the source runs on afterwards. Returns null if the target has changed nothing. */
export async function returnWrites(ctx: OperationContext, plan: ClonePlan, move: MoveContext): Promise<string | null> {
  const { deps } = ctx;
  const { id, record, save, signal } = move;
  const { stack, target } = plan;
  const rescue = deps.state.request.restores.get(`${id}-${target}`)?.rescue;
  if (!rescue || rescue === 'due') return null;
  const kept = `restarted on its own data; what ${target} wrote before it failed is only in archive ${rescue.archive}`;
  // The target started from an older archive, so its data must not replace the source's.
  if (plan.archive !== null) return kept;
  const releaseTargetData = (): void => {
    for (const data of listUndoneWrites(deps.state, target))
      if (data.restore === `${id}-${target}`) releaseUndoneWrites(deps.state, data);
  };
  try {
    let restorePlan = record().returnRestore;
    if (restorePlan === undefined) {
      const archive = await composeReturnArchive(ctx, record().archive ?? '', rescue.archive);
      if (archive === null) {
        releaseTargetData();
        return null;
      }
      const result = await planRestore(ctx, { stack, archive, safety: 'none', ...FOLLOW_GIT }, signal);
      if (result.kind === 'wait') return `${kept} (${result.why})`;
      restorePlan = result.plan;
      save({ returnRestore: restorePlan });
    }
    await runOrResumeRestore(ctx, restorePlan, { ...move, id: `${id}-${stack}`, isHandover: true });
    releaseTargetData();
    return `restarted with the data that ${target} wrote before it failed`;
  } catch (error) {
    const fault = asFault(error, 'RESTORE_FAILED');
    const interruption = await findInterruption(ctx, [stack], fault, signal);
    if (interruption) throw interruption;
    if (findUnfinishedRestore(deps, stack))
      throw new Fault('LOCK_HELD', `the restore of ${stack} has not ended: ${fault.message}`);
    const newer = deps.state.request.restores.get(`${id}-${stack}`)?.rescue;
    const also = newer && newer !== 'due' ? `; archive ${newer.archive} adds what ${stack} wrote on that data` : '';
    return `${kept} (${deps.redact(fault.message)})${also}`;
  }
}

/**
 * Stores an archive with the source's declaration and the target's data, because the request's overrides may be what
 * failed. Returns null if the data is unchanged.
 */
async function composeReturnArchive(ctx: OperationContext, moved: string, rescued: string): Promise<string | null> {
  const { archives } = requireArchiveTools(ctx.deps);
  const { manifest } = await readArchive(archives, moved);
  const written = (await readArchive(archives, rescued)).manifest.payloads;
  const payloads = manifest.payloads.map((before) => {
    const after = written.find(({ kind, name }) => kind === before.kind && name === before.name);
    if (!after) throw new Fault('RESTORE_FAILED', `that archive has no ${before.kind} ${before.name}`);
    return after.plainDigest === before.plainDigest ? before : after;
  });
  if (payloads.every((payload, index) => payload === manifest.payloads[index])) return null;
  const date = takeNextOrder(ctx.deps);
  const { bytes } = encodeManifest({ ...manifest, ...date, version: MANIFEST_VERSION, payloads, purpose: 'safety' });
  return archives.store.putManifest(bytes, archives.sign(bytes));
}
