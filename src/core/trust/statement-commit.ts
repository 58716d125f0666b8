// Locates a statement in git history. A statement is a signed commit or tag about a request or a policy version.
import { readGitObject } from './signature/git-object.ts';
import type { RawGitObject } from './signature/verify-signature.ts';

/** Returns the statement's own commit, or the target of its tag. The signature covers both, so neither can be moved. */
export function getStatementCommit({ oid, type, bytes }: RawGitObject): string | null {
  if (type === 'commit') return oid;
  const tag = readGitObject('tag', bytes, { strict: true });
  return tag.kind === 'parsed' && tag.object.kind === 'tag' ? tag.object.target : null;
}
