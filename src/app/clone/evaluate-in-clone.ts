// Evaluates a request from the statements and history in a clone, without the controller's ledger.
import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import { evaluateRequest } from '../../core/trust/request/evaluate-request.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import { requestPath } from '../../core/trust/request/request-file.ts';
import { findMentionedSubjects, type StatementVerification, verifyStatement } from '../../core/trust/statement.ts';
import { findLaterRemoval, findRemovals } from '../../operations/trust/request-removals.ts';
import { detectRequestReuse, type RequestReuse } from '../../operations/trust/request-reuse.ts';
import type { Clone } from '../../ports/clone.ts';
import type { CloneAuthority } from './authority.ts';

/** A request's evaluation, plus the duplicates and signs of earlier use found in the clone's history. */
export interface CloneRequestEvaluation extends RequestEvaluation, RequestReuse {
  readonly bytes: Uint8Array;
}

/** Returns null if the commit has no such request. */
export async function evaluateInClone(
  clone: Clone,
  authority: CloneAuthority,
  { commit, id, nowMs }: { readonly commit: string; readonly id: string; readonly nowMs: number },
): Promise<CloneRequestEvaluation | null> {
  const { anchor, policy, signers } = authority;
  const file = await clone.file(commit, requestPath(id));
  if (file === null) return null;
  const now = new Date(nowMs);
  const objects = await clone.statements(commit);
  const readings = await Promise.all(
    objects.map((object) => verifyStatement(object, signers, now, anchor.clockSkewMs)),
  );
  const changes = await clone.history(commit, 'requests');
  const echoes = await detectRequestReuse(clone, changes, {
    commit,
    id,
    bytes: file.bytes,
    statements: objects,
  });
  // A request on another branch is also cancelled by a removal on the tracked branch.
  const descends = (later: string, earlier: string): Promise<boolean> => clone.descends(later, earlier);
  const tracked = authority.commit === commit ? [] : await clone.history(authority.commit, 'requests');
  const removals = await findRemovals([...changes, ...tracked], file, descends);
  const laterRemovals: (string | undefined)[] = [];
  for (const object of objects)
    laterRemovals.push(
      findMentionedSubjects(object).includes(hashFileBytes(file.bytes))
        ? await findLaterRemoval(removals, object, descends)
        : undefined,
    );
  const evaluation = evaluateRequest({
    path: file.path,
    bytes: file.bytes,
    tip: {
      tip: commit,
      // These checks are assumed to pass, because only the controller knows its first trusted commit (the genesis),
      // which commits it has accepted and which requests it has run.
      descendsFromGenesis: true,
      descendsFromAccepted: true,
      isRegularBlob: true,
    },
    statements: readings.map((reading, index) => ({
      reading,
      firstSeenMs: estimateFirstSeen(reading, now.getTime(), index),
      isAfterBeginning: true,
      laterRemoval: laterRemovals[index],
    })),
    policy,
    anchor,
    spent: {
      ids: new Set(),
      subjects: new Set(),
      nonces: new Set(),
      sinceMs: 0,
    },
    duplicates: echoes.twins,
    nowMs: now.getTime(),
  });
  return { ...evaluation, ...echoes, bytes: file.bytes };
}

/**
 * Estimates when a controller first saw a signed statement: at the statement's own date. Ties are broken by `index`,
 * its position in the list of statements, which is sorted newest first.
 */
function estimateFirstSeen(reading: StatementVerification, nowMs: number, index: number): number {
  const datedMs = reading.kind === 'statement' ? Math.min(reading.statement.datedMs, nowMs) : nowMs;
  return datedMs - index / 1_000;
}
