// Stores synthetic commits, which describe a restored stack as if it came from git.
import { createHash } from 'node:crypto';
import { canonicalJson } from '../engine/digest.ts';
import type { Store } from '../ports/store.ts';
import type { SyntheticCommit, SyntheticFile } from './records/synthetic-commit.ts';

const syntheticCommitKey = (commit: string): string => `restored/${commit}`;

export const sha1 = (bytes: string | Uint8Array): string => createHash('sha1').update(bytes).digest('hex');

export const computeBlobOid = (bytes: Uint8Array): string =>
  createHash('sha1').update(`blob ${bytes.length}\0`).update(bytes).digest('hex');

/** Derives the ID from the commit's content. */
export const computeSyntheticId = (synthetic: SyntheticCommit): string =>
  sha1(`windlass-made ${canonicalJson(synthetic)}`);

export const createSyntheticFile = (path: string, text: string): SyntheticFile => ({
  path,
  mode: '100644',
  oid: computeBlobOid(Buffer.from(text)),
  text,
});

export const putSyntheticCommit = (store: Store, synthetic: SyntheticCommit): string => {
  const commit = computeSyntheticId(synthetic);
  store.putValue(syntheticCommitKey(commit), synthetic);
  return commit;
};

export const getSyntheticCommit = (store: Store, commit: string): SyntheticCommit | null =>
  (store.value(syntheticCommitKey(commit)) as SyntheticCommit | undefined) ?? null;

/** Deletes the stack's synthetic commits, except those in `needed`. */
export function deleteSyntheticCommits(store: Store, stack: string, needed: ReadonlySet<string>): void {
  for (const [key, synthetic] of store.values('restored/')) {
    const commit = key.slice('restored/'.length);
    if ((synthetic as SyntheticCommit).stack === stack && !needed.has(commit)) store.deleteValue(key);
  }
}

/** Unpins the archives that no synthetic commit references any more. */
export function releaseRestorePins(store: Store): void {
  const needed = new Set(
    ([...store.values('restored/').values()] as SyntheticCommit[]).map((commit) => commit.archive),
  );
  for (const [key, reason] of store.values('archive-pin/'))
    if (/ is restored from it$/.test(String(reason)) && !needed.has(key.slice('archive-pin/'.length)))
      store.deleteValue(key);
}
