// Validates the request and policy files of a commit. It checks no signatures, and its findings block no deploy.

import { Fault } from '../../core/fault.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { TreeEntry } from '../../core/state/listing.ts';
import { readPolicy } from '../../core/trust/policy/policy-file.ts';
import { isMisnamedRequest, parseRequestPath, readRequest } from '../../core/trust/request/request-file.ts';
import type { Dependencies } from '../dependencies.ts';

const MAX_FILE_BYTES = 1024 * 1024;
const isDocument = (path: string): boolean =>
  parseRequestPath(path) !== null || isMisnamedRequest(path) || /^trust\/policy\/[^/]+\.ya?ml$/i.test(path);

export async function checkTrustDocuments(
  { source }: Pick<Dependencies, 'source'>,
  entries: readonly TreeEntry[],
): Promise<readonly Diagnostic[]> {
  const diagnostics: Diagnostic[] = [];
  for (const { path, mode, oid } of entries) {
    if (!isDocument(path)) continue;
    const code = path.startsWith('requests/') ? 'REQUEST_INVALID' : 'POLICY_INVALID';
    const addFileError = (summary: string): void =>
      void diagnostics.push({ severity: 'error', code, summary, place: { file: path, line: 0, column: 0 } });
    if (!mode.startsWith('100')) {
      addFileError(`${path} is ignored because it is not a regular file`);
      continue;
    }
    try {
      const bytes = await source.blob(oid, MAX_FILE_BYTES);
      diagnostics.push(
        ...(code === 'REQUEST_INVALID' ? readRequest(path, bytes) : readPolicy({ path, bytes })).diagnostics,
      );
    } catch (error) {
      if (!(error instanceof Fault && error.code === 'GIT_TOO_LARGE')) throw error;
      addFileError(`${path} is larger than 1 MiB`);
    }
  }
  return diagnostics;
}
