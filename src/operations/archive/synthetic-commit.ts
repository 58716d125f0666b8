// Stores synthetic commits, which describe a restored stack as if it came from git.
import { createHash } from 'node:crypto';
import type { Variant } from '../../core/render/variant.ts';
import { canonicalJson } from '../../engine/digest.ts';
import type { Store } from '../../ports/store.ts';

/**
 * A file of a synthetic commit. Its content is the archive `blob`, the inline `text`, or else an object of the git
 * source.
 */
export interface SyntheticFile {
  readonly path: string;
  readonly mode: '100644' | '100755' | '120000';
  /** The git blob ID of the content. */
  readonly oid: string;
  readonly blob?: { readonly digest: string; readonly sizeBytes: number };
  readonly text?: string;
  /** Marks a host file: `blob` is its ciphertext, and `oid` that of its plaintext. */
  readonly sealed?: { readonly salt?: string };
}

/** A commit built from an archive. It has no secrets. It is stored and hashed, so its properties must not change. */
export interface SyntheticCommit {
  readonly archive: string;
  /** The stack that the commit declares. */
  readonly stack: string;
  readonly subject: string;
  readonly madeAtMs: number;
  readonly files: readonly SyntheticFile[];
  readonly ports?: Variant['ports'];
  readonly isolated?: boolean;
  readonly enclosed?: Variant['enclosed'];
  /** The original `@secret` expression of each variable that now refers to a restored vault value. */
  readonly minted?: Readonly<Record<string, string>>;
}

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
