// Gathers what retention must know about the archives of one stack, from their manifests and from the state, and
// decides which of them stay.

import { findLastGoodArchives } from '../../core/archive/last-good.ts';
import { findLastBeforeLoss } from '../../core/archive/lost-data.ts';
import { type Manifest, readManifest } from '../../core/archive/manifest.ts';
import { markOrder } from '../../core/archive/order.ts';
import {
  decideRetention,
  type RetentionCandidate,
  type RetentionDecision,
  type RetentionInput,
} from '../../core/archive/retention.ts';
import { asFault } from '../../core/fault.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { ArchiveStore, ArchiveStoreEntry } from '../../ports/archive-store.ts';
import { createReasonFinder } from '../../state/archive-reasons.ts';
import { listDumpProofs } from '../../state/dump-proofs.ts';
import { findDamage } from '../../state/store-memory.ts';
import { readOtherTimes } from '../../state/watched-clock.ts';
import type { Dependencies } from '../dependencies.ts';

export type StackArchive = Extract<ArchiveStoreEntry, { kind: 'archive' }>;

export interface StoredArchive {
  readonly archive: StackArchive;
  readonly store: ArchiveStore;
  /** Undefined for the main store. */
  readonly replica: string | undefined;
}

interface Rules extends Omit<RetentionInput, 'archives' | 'otherTimesMs'> {
  /** Also keeps the archives of other controllers whose keys are trusted, and does not count them. */
  readonly sparesOthers: boolean;
}

/**
 * Decides for each archive whether it stays. The last archive before a loss of data is found from the manifests alone,
 * because the controller's state may have been lost together with the data.
 */
export async function decideArchives(
  deps: Dependencies,
  keys: Pick<ArchiveBackend, 'sign' | 'check'>,
  stored: readonly StoredArchive[],
  { sparesOthers, ...rules }: Rules,
): Promise<readonly RetentionDecision[]> {
  const { state } = deps;
  const candidates: RetentionCandidate[] = [];
  const backups: (Manifest & { readonly id: string; readonly isDamaged: boolean })[] = [];
  const foreign: RetentionDecision[] = [];
  const spare = (id: string, signer: string): void =>
    void foreign.push({ id, isKept: true, why: [`signed by ${signer}, does not count toward \`keep\``] });
  const ownKey = sparesOthers ? getOwnKey(keys) : null;
  const findReason = createReasonFinder(deps);
  for (const { archive, store, replica } of stored) {
    const { id, madeAtMs, orderMs, purpose } = archive;
    try {
      const { bytes, signature } = await store.manifest(id, 'cached');
      const signer = keys.check(bytes, signature);
      if (ownKey !== null && signer !== ownKey) {
        spare(id, 'another controller');
        continue;
      }
      const read = readManifest(bytes);
      const isDamaged = findDamage(state, id, replica) !== null;
      const [verifiedAtMs, readAtMs] = [state.archive.drilledAtMs.get(id), state.archive.verifiedAtMs.get(id)];
      candidates.push({
        id,
        madeAtMs,
        orderMs,
        purpose,
        verifiedAtMs,
        readAtMs,
        isDamaged,
        reason: findReason(archive),
        isPartial: archive.partial === true,
        ...state.archive.formerProofs.get(id),
      });
      if (read.kind === 'archive' && purpose === 'backup')
        backups.push({ id, isDamaged, ...read.manifest, ...markOrder(archive) });
    } catch (error) {
      const { code } = asFault(error, 'ARCHIVE_FAILED');
      if (code === 'ARCHIVE_UNTRUSTED') spare(id, 'a key that this controller does not trust');
      // Another process may have removed the archive since the listing.
      else if (code !== 'ARCHIVE_MISSING') throw error;
    }
  }
  const proofs = listDumpProofs(state, backups[0]?.stack ?? '');
  // Damage may pass or last, so the archives that matter in either case stay.
  const outcomes = rules.keep === null ? [] : [backups, backups.filter(({ isDamaged }) => !isDamaged)];
  const losses = new Map(outcomes.flatMap((readable) => [...findLastBeforeLoss(readable)]));
  // A partial archive may lack a database altogether, so it must not take the place of a whole one here either.
  const partialIds = new Set(candidates.flatMap(({ id, isPartial }) => (isPartial ? id : [])));
  const whole = outcomes.map((readable) => readable.filter(({ id }) => !partialIds.has(id)));
  const lastGood = new Map([...whole, ...outcomes].flatMap((readable) => [...findLastGoodArchives(readable, proofs)]));
  const archives = candidates.map((candidate) => ({
    ...candidate,
    loss: losses.get(candidate.id),
    lastGoodOf: lastGood.get(candidate.id),
  }));
  return [...decideRetention({ ...rules, archives, otherTimesMs: readOtherTimes(deps) }), ...foreign];
}

/** Finds this controller's signing key by signing an empty message, because a signature names the key that made it. */
function getOwnKey(keys: Pick<ArchiveBackend, 'sign' | 'check'>): string {
  const sample = new Uint8Array();
  return keys.check(sample, keys.sign(sample));
}
