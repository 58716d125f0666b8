// Searches a git clone for signs that a request's ID or content is reused. Only the controller knows what actually ran.

import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import { parseRequestPath, requestPath } from '../../core/trust/request/request-file.ts';
import type { RawGitObject } from '../../core/trust/signature/verify-signature.ts';
import { parseStatement } from '../../core/trust/statement.ts';
import type { Clone, FileChange } from '../../ports/clone.ts';

export interface RequestReuse {
  /** The paths of identical request files at HEAD. None of them runs while a duplicate exists. */
  readonly twins: readonly string[];
  /** Warnings that a controller may refuse the request as already used. */
  readonly doubts: readonly string[];
}

const MAX_EARLIER_VERSIONS = 10;

/** `history` lists the changes under requests/, newest first. */
export async function detectRequestReuse(
  clone: Pick<Clone, 'file' | 'files'>,
  history: readonly FileChange[],
  request: {
    readonly commit: string;
    readonly id: string;
    /** The content of the request file at HEAD. */
    readonly bytes: Uint8Array;
    readonly statements: readonly RawGitObject[];
  },
): Promise<RequestReuse> {
  const { commit, id, bytes, statements } = request;
  const path = requestPath(id);
  const sha256 = hashFileBytes(bytes);
  const identical = (await clone.files(commit, 'requests')).filter((file) => hashFileBytes(file.bytes) === sha256);
  const blob = history.find((change) => change.path === path && change.oid !== null)?.oid ?? null;
  const duplicates = identical
    .map((file) => file.path)
    .filter((otherPath) => otherPath !== path && parseRequestPath(otherPath) !== null);
  const warnings: string[] = [];
  const paths = new Set(
    history.flatMap((change) => (blob !== null && change.oid === blob && change.path !== path ? [change.path] : [])),
  );
  const formerDuplicates = [...paths].filter(
    (otherPath) => parseRequestPath(otherPath) !== null && !identical.some((file) => file.path === otherPath),
  );
  if (formerDuplicates.length > 0)
    warnings.push(
      `${formerDuplicates.slice(0, MAX_EARLIER_VERSIONS).join(', ')} previously had identical content; if that request ran, this one is refused as request-replayed`,
    );
  const fileHistory = history.filter((change) => change.path === path);
  if (fileHistory.some((change) => change.oid === null))
    warnings.push(`${path} was removed and added again; if it already ran, it is refused as request-claimed`);
  else if (await wasApproved(clone, fileHistory, sha256, statements))
    warnings.push(
      `${path} was previously approved with different content; if that version ran, this one is refused as request-claimed`,
    );
  return { twins: duplicates.sort(), doubts: warnings };
}

/** Reports whether an earlier version of the file has an approval. Signatures are not verified. */
async function wasApproved(
  clone: Pick<Clone, 'file'>,
  fileHistory: readonly FileChange[],
  sha256: string,
  statements: readonly RawGitObject[],
): Promise<boolean> {
  const approved = new Set(
    statements.flatMap((object) => {
      const parse = parseStatement(object);
      return parse.kind === 'claims' && parse.claims.type === 'approve' ? [parse.claims.subject] : [];
    }),
  );
  for (const { commit, path } of fileHistory.slice(0, MAX_EARLIER_VERSIONS)) {
    const file = await clone.file(commit, path);
    const earlierDigest = file === null ? sha256 : hashFileBytes(file.bytes);
    if (earlierDigest !== sha256 && approved.has(earlierDigest)) return true;
  }
  return false;
}
