// Recognises the commits that Windlass signs for a request or a policy version. Their signer was shown only that file.
import { readGitObject } from '../signature/git-object.ts';
import type { RawGitObject } from '../signature/verify-signature.ts';
import { parseStatement } from '../statement.ts';

/** The message of a commit that adds a request again, after the branch has moved. It is part of the stored format. */
export const formatAddRequestMessage = (id: string): string => `Add request ${id}\n`;

export function isSignedForOneFile(commit: Pick<RawGitObject, 'type' | 'bytes'>): boolean {
  if (parseStatement(commit).kind === 'claims') return true;
  const parsed = readGitObject('commit', commit.bytes, { strict: false });
  return parsed.kind === 'parsed' && /^Add request \S+\n$/.test(Buffer.from(parsed.object.message).toString('latin1'));
}
