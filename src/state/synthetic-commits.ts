// Stores synthetic commits, which describe a restored stack as if it came from git.
import { createHash } from 'node:crypto';
import { canonicalJson } from '../engine/digest.ts';
import { parseArchivePin } from './codecs/archive-pin.ts';
import type { SyntheticCommit, SyntheticFile } from './records/synthetic-commit.ts';
import type { State } from './state.ts';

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

export const putSyntheticCommit = (state: State, synthetic: SyntheticCommit): string => {
  const commit = computeSyntheticId(synthetic);
  state.archive.syntheticCommits.put(commit, synthetic);
  return commit;
};

/** Deletes the stack's synthetic commits, except those in `needed`. */
export function deleteSyntheticCommits(state: State, stack: string, needed: ReadonlySet<string>): void {
  const { syntheticCommits } = state.archive;
  for (const [commit, synthetic] of syntheticCommits.entries())
    if (synthetic.stack === stack && !needed.has(commit)) syntheticCommits.delete(commit);
}

/** Unpins the archives that no synthetic commit references any more. */
export function releaseRestorePins(state: State): void {
  const needed = new Set(state.archive.syntheticCommits.list().map((commit) => commit.archive));
  for (const [archive, reason] of state.archive.pins.entries())
    if (parseArchivePin(reason)?.kind === 'restored' && !needed.has(archive)) state.archive.pins.delete(archive);
}
