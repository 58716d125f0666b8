// Publishes the status document when the state that it describes has changed, or when it is due for a refresh.
import { asFault, Fault } from '../../core/fault.ts';
import { getStatusRef, STATUS_FORMAT, STATUS_REFRESH_MS } from '../../core/published/document.ts';
import { fitStatusDocument } from '../../core/published/fit-document.ts';
import type { StackEvent } from '../../core/status/event.ts';
import { sha256 } from '../../engine/digest.ts';
import type { StatusWriter } from '../../ports/status-ref.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { StatusPublication } from '../../state/records/status-publication.ts';
import { listReplicaStatuses } from '../archive/replica-status.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { withEndedRollbacks } from '../requests/ended-rollbacks.ts';
import { collectStatus, getStatusIdentity } from './collect-status.ts';

const PUBLISH_TIMEOUT_MS = 2 * 60_000;
const MAX_OVERLAPS = 3;

export interface PublishResult {
  /** The reason for a failure, redacted. Null after a success, and if nothing was due. */
  readonly failure: string | null;
  /** The event that was stored for the first failure, or for the first success after failures. */
  readonly event: StackEvent | null;
}

const NOTHING: PublishResult = { failure: null, event: null };

const readPublication = ({ state }: Dependencies): StatusPublication =>
  state.source.statusPublication.get() ?? { sequence: 0, pushed: null, failure: null };

/** Does nothing unless publishing is configured and a commit was accepted. A failed push is a result, not an error. */
export async function publishStatus(
  ctx: OperationContext,
  { signal, force = false }: { readonly signal: AbortSignal; readonly force?: boolean },
): Promise<PublishResult> {
  const { deps } = ctx;
  const { statusWriter: writer, state, clock } = deps;
  const findCommit = (): string | null => state.source.acceptedCommits.get(deps.source.spec.name);
  if (!writer || findCommit() === null || signal.aborted) return NOTHING;
  for (let overlaps = 0; ; overlaps++) {
    const commit = findCommit() ?? '';
    const inputs = await digestInputs(deps, commit);
    const before = readPublication(deps);
    const isFresh =
      before.pushed?.inputs === inputs && Math.abs(clock.nowMs() - before.pushed.atMs) < STATUS_REFRESH_MS;
    if (isFresh && !force && overlaps === 0 && before.failure === null) return NOTHING;
    const sequence = takeSequence(deps);
    const fault = await pushDocument(ctx, writer, { commit, sequence }, signal);
    if (signal.aborted) return NOTHING;
    const after = readPublication(deps);
    // A command and the controller can push at the same time, and the older document may have arrived last.
    if (after.pushed?.sequence !== before.pushed?.sequence && overlaps < MAX_OVERLAPS) continue;
    if (fault !== null) return recordFailure(deps, after, fault);
    state.source.statusPublication.put({ ...after, pushed: { sequence, atMs: clock.nowMs(), inputs }, failure: null });
    if (after.failure === null) return NOTHING;
    const message = 'the status document is being published again';
    return {
      failure: null,
      event: publishEvent(deps, { stack: '@fleet', level: 'info', reason: 'StatusPublished', message, revision: '' }),
    };
  }
}

/** Puts the document into a local repository once, if publishing is configured. Returns the failure, or null. */
export async function copyStatus(
  ctx: OperationContext,
  target: { readonly commit: string; readonly folder: string },
  signal: AbortSignal,
): Promise<Fault | null> {
  const { statusWriter: writer, state } = ctx.deps;
  if (!writer) return null;
  const sequence = takeSequence(ctx.deps);
  // A git clone that has read this newer document would refuse the one on the remote as rolled back. So the last push
  // is forgotten, which makes the next one due.
  state.source.statusPublication.put({ ...readPublication(ctx.deps), pushed: null });
  return pushDocument(ctx, writer, { ...target, sequence }, signal);
}

function takeSequence(deps: Dependencies): number {
  const before = readPublication(deps);
  // Starting from the time keeps the number rising after the state directory was restored from a backup.
  const sequence = Math.max(before.sequence + 1, Math.floor(deps.clock.nowMs()));
  deps.state.source.statusPublication.put({ ...before, sequence });
  return sequence;
}

/** Returns the failure, or null. */
async function pushDocument(
  ctx: OperationContext,
  writer: StatusWriter,
  { commit, sequence, folder }: { readonly commit: string; readonly sequence: number; readonly folder?: string },
  stop: AbortSignal,
): Promise<Fault | null> {
  const signal = AbortSignal.any([stop, AbortSignal.timeout(PUBLISH_TIMEOUT_MS)]);
  // Listing an unreachable archive store cannot be cancelled, so stop waiting for it.
  const { promise: aborted, reject } = Promise.withResolvers<never>();
  const giveUp = (): void => reject(new Fault('CANCELLED', 'collecting the status took too long'));
  signal.addEventListener('abort', giveUp);
  try {
    const publishedAtMs = ctx.deps.clock.nowMs();
    const content = await Promise.race([collectStatus(ctx, commit, signal), aborted]);
    const bytes = fitStatusDocument({ format: STATUS_FORMAT, sequence, publishedAtMs, ...content });
    await writer.publish(getStatusRef(content.identity), bytes, signal, folder);
    return null;
  } catch (error) {
    return asFault(error, 'GIT_UNREACHABLE');
  } finally {
    signal.removeEventListener('abort', giveUp);
  }
}

function recordFailure(deps: Dependencies, publication: StatusPublication, fault: Fault): PublishResult {
  const message = deps.redact(`cannot publish the status document: ${fault.message}`);
  const sinceMs = publication.failure?.sinceMs ?? deps.clock.nowMs();
  deps.state.source.statusPublication.put({ ...publication, failure: { sinceMs, message } });
  if (publication.failure !== null) return { failure: message, event: null };
  const event = publishEvent(deps, {
    stack: '@fleet',
    level: 'warning',
    reason: 'StatusPublishFailed',
    message,
    revision: '',
  });
  return { failure: message, event };
}

/**
 * Hashes the state that the status document describes, to detect changes. It reads only local state, so it can run
 * every few seconds. Pushing the document changes none of that state, so one push never causes another.
 */
async function digestInputs(deps: Dependencies, commit: string): Promise<string> {
  const { backupDurationMs, verifiedAtMs, drilledAtMs, failedDrills, damagedAtMs } = deps.state.archive;
  const ledger = deps.trust?.ledger;
  return sha256(
    JSON.stringify([
      commit,
      getStatusIdentity(deps),
      [...deps.store.allConditions().keys()],
      [backupDurationMs, verifiedAtMs, drilledAtMs, failedDrills, damagedAtMs].map((records) => [...records.entries()]),
      listReplicaStatuses(deps).map(({ name, has }) => [[...has], deps.state.archive.replicaOnlyIds.get(name)]),
      // The detail of a request that waits for free space changes on every poll.
      ledger
        ?.snapshots()
        .map((stored) => withEndedRollbacks(deps, stored))
        .map(({ id, state, reason, detail, waitCode }) => [id, state, reason, waitCode ?? detail]),
      ledger ? await deps.source.tags().catch(() => null) : null,
    ]),
  );
}
