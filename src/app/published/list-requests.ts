// Lists the requests that a clone knows of: those in the status document, and those that only HEAD has.
import type { StatusDocument } from '../../core/published/document.ts';
import type { RequestSummary } from '../../core/request/summary.ts';
import { listAffectedStacks } from '../../core/spec/kinds/request.ts';
import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import { parseRequestPath, readRequest } from '../../core/trust/request/request-file.ts';
import type { Clone, CloneFile } from '../../ports/clone.ts';

/**
 * Lists the requests, sorted by ID. A request that the status document lacks has the state `unknown`, so asking for
 * `only` one ID always gives one result.
 */
export async function listCloneRequests(
  clone: Clone,
  document: StatusDocument | null,
  only: string | undefined,
): Promise<readonly RequestSummary[]> {
  const { commit } = await clone.head();
  const files = new Map<string, CloneFile>();
  for (const file of commit === null ? [] : await clone.files(commit, 'requests')) {
    const id = parseRequestPath(file.path);
    if (id !== null) files.set(id, file);
  }
  const published = new Map(document?.requests.map((request) => [request.id, request]));
  const ids = only === undefined ? [...new Set([...published.keys(), ...files.keys()])].sort() : [only];
  return ids.map((id) => {
    const [summary, file] = [published.get(id), files.get(id)];
    if (!summary) return describeUnknown(id, file, document);
    if (!file || hashFileBytes(file.bytes) === summary.subject) return summary;
    return {
      ...summary,
      warnings: [...summary.warnings, 'the file in this clone differs from the one described here'],
    };
  });
}

function describeUnknown(id: string, file: CloneFile | undefined, document: StatusDocument | null): RequestSummary {
  const request = file ? (readRequest(file.path, file.bytes).file?.request ?? null) : null;
  return {
    id,
    subject: file ? hashFileBytes(file.bytes) : null,
    kind: request?.kind ?? null,
    stacks: request ? listAffectedStacks(request) : [],
    justification: request?.reason ?? '',
    expires: request?.expires ?? null,
    state: 'unknown',
    reason: 'outcome-unknown',
    detail: document
      ? 'the status document does not list it; it may not be merged yet'
      : 'only the controller knows the outcome',
    isFinished: false,
    requester: null,
    approvedBy: [],
    missing: 0,
    mayStillSign: [],
    archive: null,
    discards: null,
    warnings: [],
    items: [],
    snapshot: null,
  };
}
