// Detects request files that were changed after signing, to give a better error than "unsigned". It authorises nothing.
import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import type { PolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { parseRequestPath } from '../../core/trust/request/request-file.ts';
import { verifyStatement } from '../../core/trust/statement.ts';
import type { TrustAnchor } from '../../core/trust/trust-anchor.ts';
import type { SignedObject } from '../../ports/source.ts';
import type { StatementEntry } from '../../state/records/statement-index.ts';
import type { Dependencies } from '../dependencies.ts';
import { readFileAtStatement, readStatementsUpToLimit } from './statement-index.ts';

const MAX_FILES = 20;
/** Only this many of the newest statements (signed commits or tags about a request file) are searched. */
const MAX_SEARCHED_STATEMENTS = 200;
const MAX_REQUEST_BYTES = 1024 * 1024;
const MAX_CACHED_DIGESTS = 20_000;

/**
 * Maps each altered path to a description of its signed version. `entries` are the statements that match no current
 * file.
 */
export async function findAlteredRequests(
  deps: Dependencies,
  { anchor, signers, atMs }: { readonly anchor: TrustAnchor; readonly signers: PolicySigners; readonly atMs: number },
  paths: readonly string[],
  entries: readonly StatementEntry[],
): Promise<ReadonlyMap<string, string>> {
  const altered = new Map<string, string>();
  const requestPaths = paths.filter((path) => parseRequestPath(path) !== null).slice(0, MAX_FILES);
  if (requestPaths.length === 0) return altered;
  for (const object of (await readStatementsUpToLimit(deps, entries.slice(0, MAX_SEARCHED_STATEMENTS))).values()) {
    const reading = await verifyStatement(object, signers, new Date(atMs), anchor.clockSkewMs);
    if (reading.kind !== 'statement') continue;
    const { type, subject, principal, fleet, oid } = reading.statement;
    if ((type !== 'request' && type !== 'approve') || fleet !== anchor.fleetId) continue;
    for (const path of requestPaths) {
      if (altered.has(path)) continue;
      if ((await hashFileAtStatement(deps, object, path)) !== subject) continue;
      altered.set(path, `changed after ${oid.slice(0, 12)} (${principal}) signed it as sha256:${subject}`);
    }
    if (altered.size === requestPaths.length) break;
  }
  return altered;
}

async function hashFileAtStatement(deps: Dependencies, object: SignedObject, path: string): Promise<string | null> {
  const cache = deps.state.statementFileDigests;
  const key = `${object.oid} ${path}`;
  const cached = cache.get(key);
  if (cached !== undefined) return cached;
  const bytes = await readFileAtStatement(deps, object, path, MAX_REQUEST_BYTES);
  // Do not cache a missing object, because a later fetch may provide it.
  if (bytes === undefined) return null;
  const digest = bytes === null ? null : hashFileBytes(bytes);
  if (cache.size >= MAX_CACHED_DIGESTS) cache.clear();
  cache.set(key, digest);
  return digest;
}
