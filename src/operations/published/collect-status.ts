// Collects the content of the status document from the controller's state, without fetching.

import { describeUncoveredData } from '../../core/archive/partial.ts';
import { Fault } from '../../core/fault.ts';
import type { PublishedArchive, StatusContent, StatusIdentity } from '../../core/published/document.ts';
import { redactJson } from '../../core/redact-json.ts';
import type { RequestSummary } from '../../core/request/summary.ts';
import { hasElapsed } from '../../core/status/stored-times.ts';
import { listSharedPlaces } from '../../core/storage/shared-places.ts';
import { sha256 } from '../../engine/digest.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import { listInAllStores } from '../archive/all-stores.ts';
import { ArchiveCatalog } from '../archive/catalog.ts';
import { listReplicaStatuses } from '../archive/replica-status.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { listSharedServers } from '../links/database-clients.ts';
import { MAX_REQUESTS, selectRequests } from '../requests/select-requests.ts';
import { summariseRequest } from '../requests/summarise-request.ts';
import { listFleetMounts } from '../storage/fleet-mounts.ts';
import { loadTrustSnapshot } from '../trust/trust-snapshot.ts';

/** Only this many partial archives name their omissions, because each needs its manifest read. */
const MAX_EXPLAINED_ARCHIVES = 50;
const MAX_REPLICA_ONLY = 2_000;
const MAX_SHARED_PLACES = 500;
const MAX_SERVER_CLIENTS = 5_000;

type Attempt = <T>(subject: string, read: () => Promise<T>) => Promise<T | null>;

export function getStatusIdentity({ trust }: Dependencies): StatusIdentity | null {
  return trust?.anchor ? { fleet: trust.anchor.fleetId, environment: trust.anchor.environment } : null;
}

/** The result is redacted. A part that cannot be read is named in `problems`. */
export async function collectStatus(
  ctx: OperationContext,
  commit: string,
  signal: AbortSignal,
): Promise<StatusContent> {
  const { deps } = ctx;
  const problems: string[] = [];
  const attempt: Attempt = (subject, read) =>
    read().catch((error: unknown) => {
      if (!(error instanceof Fault) || signal.aborted) throw error;
      problems.push(`cannot read ${subject}: ${error.message.slice(0, 500)}`);
      return null;
    });
  const fleet = (await attempt('the stacks', () => ctx.reader.read(commit)))?.fleet;
  const deployed = deps.store.allApplied().filter((applied) => !isTemporaryStack(deps.state, applied));
  const declared = fleet ? [...fleet.stacks.keys(), ...fleet.broken.keys()] : [];
  const stacks = [...new Set([...declared, ...deployed.map(({ stack }) => stack)])].sort();
  const archives = await attempt('the archives', () => listArchivesIfChanged(deps));
  const { requests, omitted } = await listRequests(ctx, { commit, archives, attempt, signal });
  const receipts = (deps.trust?.ledger?.receipts() ?? []).toSorted((a, b) => b.claimedAtMs - a.claimedAtMs);
  const sharedData = listSharedPlaces(listFleetMounts(deps));
  if (sharedData.length > MAX_SHARED_PLACES)
    problems.push(`only ${MAX_SHARED_PLACES} of ${sharedData.length} shared volumes and folders are listed`);
  const servers = listSharedServers(deps, fleet);
  let links = 0;
  const sharedServers = servers.filter(({ clients }) => {
    links += clients.length;
    return links <= MAX_SERVER_CLIENTS;
  });
  if (sharedServers.length < servers.length)
    problems.push(`only ${sharedServers.length} of ${servers.length} stacks with shared databases are listed`);
  const content = {
    stacks,
    archives,
    ...(sharedData.length > 0 && { sharedData: sharedData.slice(0, MAX_SHARED_PLACES) }),
    ...(sharedServers.length > 0 && { sharedServers }),
    requests,
    receipts: receipts.slice(0, MAX_REQUESTS),
    omitted: { archives: 0, requests: omitted, receipts: Math.max(0, receipts.length - MAX_REQUESTS) },
    problems,
  };
  // In a git clone, the CLI looks up the document's entries by these names and digests. They are not redacted, even if
  // a secret happens to occur in one.
  const names = new Set([...stacks, ...requests.map(({ id }) => id)]);
  const digests = new Set([
    ...(archives ?? []).flatMap((entry) => [
      entry.id,
      ...(entry.kind === 'group' ? entry.members.map(({ archive }) => archive) : []),
    ]),
    ...requests.flatMap(({ subject, archive }) => [subject, archive?.id]),
  ]);
  const redact = (text: string): string => (names.has(text) || digests.has(text) ? text : deps.redact(text));
  const replicaOnly = listReplicaOnly(deps, archives);
  return { identity: getStatusIdentity(deps), commit, ...redactJson(content, redact), replicaOnly };
}

/**
 * Lists the IDs of the archives that only a replica has, or null if they are unknown or too many. It uses what the last
 * replication saw, because listing a remote store for every document would be too slow.
 */
function listReplicaOnly(deps: Dependencies, archives: readonly PublishedArchive[] | null): readonly string[] | null {
  const ids = new Set<string>();
  for (const { name, has } of listReplicaStatuses(deps)) {
    const stored = deps.state.archive.replicaOnlyIds.get(name);
    if (stored === null) return null;
    for (const id of [...stored, ...has]) ids.add(id);
  }
  for (const { id, store } of archives ?? []) if (store === undefined) ids.delete(id);
  return ids.size > MAX_REPLICA_ONLY ? null : [...ids].sort();
}

/** How long the listing of a remote main store is reused while the state records no change of its archives. */
const LISTING_VALID_MS = 3 * 3600_000;
const lastListings = new WeakMap<
  Dependencies,
  { readonly mark: string; readonly atMs: number; readonly archives: readonly PublishedArchive[] }
>();

/** The document is renewed far more often than archives change, and a provider may charge for each listing. */
async function listArchivesIfChanged(deps: Dependencies): Promise<readonly PublishedArchive[]> {
  if (!deps.archives?.isRemote) return await listArchives(deps);
  const { storeArchives, backupDurationMs, verifiedAtMs, drilledAtMs, failedDrills, damagedAtMs, replicaCopies } =
    deps.state.archive;
  const sources = [
    storeArchives,
    backupDurationMs,
    verifiedAtMs,
    drilledAtMs,
    failedDrills,
    damagedAtMs,
    replicaCopies,
  ];
  const mark = sha256(
    JSON.stringify([
      sources.map((records) => [...records.entries()]),
      listReplicaStatuses(deps).map(({ has }) => has.size),
    ]),
  );
  const atMs = deps.clock.nowMs();
  const last = lastListings.get(deps);
  if (last?.mark === mark && !hasElapsed(last.atMs, LISTING_VALID_MS, atMs)) return last.archives;
  const archives = await listArchives(deps);
  lastListings.set(deps, { mark, atMs, archives });
  return archives;
}

async function listArchives(deps: Dependencies): Promise<readonly PublishedArchive[]> {
  const catalog = new ArchiveCatalog(deps);
  const archives: PublishedArchive[] = [];
  let explained = 0;
  for (const { listed, ...facts } of await listInAllStores(deps)) {
    // Only the manifest says what is left out, and publishing must not contact a replica.
    const isExplained =
      listed.kind === 'archive' && listed.partial && !facts.store && ++explained <= MAX_EXPLAINED_ARCHIVES;
    const shown = isExplained ? await catalog.show(listed.id).catch(() => null) : null;
    const coverage = shown?.read.kind === 'archive' ? { uncovered: describeUncoveredData(shown.read.manifest) } : {};
    archives.push({ ...listed, ...facts, ...coverage });
  }
  return archives;
}

interface RequestListInput {
  readonly commit: string;
  readonly archives: readonly PublishedArchive[] | null;
  readonly attempt: Attempt;
  readonly signal: AbortSignal;
}

async function listRequests(
  ctx: OperationContext,
  { commit, archives, attempt, signal }: RequestListInput,
): Promise<{ readonly requests: readonly RequestSummary[]; readonly omitted: number }> {
  const ledger = ctx.deps.trust?.ledger;
  if (!ledger) return { requests: [], omitted: 0 };
  const trust = await attempt('the pending requests', () => loadTrustSnapshot(ctx.deps, commit));
  const { selected, omitted } = selectRequests(ledger, trust);
  const requests: RequestSummary[] = [];
  for (const request of selected) {
    signal.throwIfAborted();
    requests.push(await summariseRequest(ctx, { ...request, listing: archives ?? undefined }, signal));
  }
  return { requests, omitted };
}
