// Builds and stores synthetic commits, which describe a restored stack as if it came from git.
import { createHash } from 'node:crypto';
import { computeBlobOid } from '../../core/blob-oid.ts';
import { canonicalJson } from '../../engine/digest.ts';
import type { SyntheticCommit, SyntheticFile } from '../../state/records/synthetic-commit.ts';
import type { State } from '../../state/state.ts';

export const sha1 = (bytes: string | Uint8Array): string => createHash('sha1').update(bytes).digest('hex');

export { computeBlobOid };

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
