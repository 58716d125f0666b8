// Collects what approvers need to know about a request. It changes nothing, so it also serves unmerged requests.

import { formatRestoreCaveat, listCaveats } from '../../core/archive/caveats.ts';
import { describeFailedDrill } from '../../core/archive/failed-drill.ts';
import { readManifest } from '../../core/archive/manifest.ts';
import { describeKilledWriters, describeLiveData, describeUncoveredData } from '../../core/archive/partial.ts';
import { describeOtherChoice } from '../../core/archive/recovery-choice.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { isTerminal } from '../../core/request/lifecycle.ts';
import { resolveRequestStatus } from '../../core/request/resolve-status.ts';
import type { RequestedArchive, RequestSummary } from '../../core/request/summary.ts';
import {
  getArchivedName,
  isInPlaceRequest,
  listAffectedStacks,
  listRequestTargets,
  type Request,
} from '../../core/spec/kinds/request.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import { findFailedDrill } from '../../state/failed-drills.ts';
import { listRememberedCopies } from '../archive/all-stores.ts';
import { readArchive, readRequestedGroup, requireArchiveTools } from '../archive/read-archive.ts';
import { describeUnfinishedDeploy } from '../archive/unfinished-deploy.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { withEndedRollbacks } from './ended-rollbacks.ts';
import { readReceiptRequest, readReceiptSignatures } from './read-receipt.ts';
import { foreseeAccount } from './request-account.ts';
import { describeRequestSharing, getStoredDiscards, listRequestDiscards } from './request-discards.ts';
import { listRequestProgress } from './request-progress.ts';
import { reviewRequestSecrets } from './request-secrets.ts';
import { checkRequestStorage } from './request-storage.ts';

export interface SummaryInput {
  readonly id: string;
  /** The evaluation of the file at any commit. Null if the file is gone. */
  readonly evaluation: RequestEvaluation | null;
  /** The archive store's entries, if the caller has already listed them. */
  readonly listing?: readonly ArchiveStoreEntry[] | undefined;
}

/** The result is not redacted. An archive or engine that cannot be read becomes a warning. */
export async function summariseRequest(
  ctx: OperationContext,
  input: SummaryInput,
  signal: AbortSignal,
): Promise<RequestSummary> {
  const { deps } = ctx;
  const { id, evaluation, listing } = input;
  const { ledger, anchor } = deps.trust ?? {};
  const snapshot = ledger?.snapshot(id) ?? null;
  const receipt = ledger?.receipt(id) ?? null;
  const request = receipt ? readReceiptRequest(receipt) : (evaluation?.request ?? null);
  const { state, reason, detail } = resolveRequestStatus(snapshot && withEndedRollbacks(deps, snapshot), evaluation);
  const isFinished = (snapshot !== null && isTerminal(snapshot.state)) || (!receipt && evaluation?.isFinal === true);
  const isPending = !receipt && !isFinished;
  const { archive, discards, storage, account, warnings } =
    isPending && request
      ? await reviewPending(ctx, request, listing, signal)
      : await readStored(deps, input, request, receipt !== null, signal);
  const signatures = receipt && (await readReceiptSignatures(receipt, anchor?.clockSkewMs ?? 0));
  const listSigners = (type: string) => signatures?.flatMap((entry) => (entry.type === type ? entry.principal : []));
  return {
    id,
    subject: receipt?.subject ?? evaluation?.subject ?? snapshot?.subject ?? null,
    kind: request?.kind ?? null,
    stacks: request ? listAffectedStacks(request) : [],
    ...(request && { targets: listRequestTargets(request) }),
    ...(account && { account }),
    justification: request?.reason ?? '',
    expires: request?.expires ?? null,
    state,
    reason,
    detail,
    isFinished,
    requester: (receipt ? listSigners('request')?.[0] : evaluation?.requester?.principal) ?? null,
    approvedBy: listSigners('approve') ?? evaluation?.approvals.map(({ principal }) => principal) ?? [],
    missing: isPending ? (evaluation?.missing ?? 0) : 0,
    mayStillSign: isPending ? (evaluation?.mayStillSign ?? []) : [],
    archive,
    discards,
    ...(storage && { storage }),
    warnings,
    // The figures of a running transfer change constantly, and each change would be published.
    items: listRequestProgress(deps, id).filter(({ transfer }) => transfer === undefined),
    snapshot,
  };
}

interface Findings extends Pick<RequestSummary, 'archive' | 'discards' | 'warnings'> {
  readonly storage?: RequestSummary['storage'] | undefined;
  readonly account: RequestSummary['account'] | undefined;
}

/** Returns null if the read ends in a Fault, whose message is then added to `warnings`. */
const tryRead = <T>(read: Promise<T>, signal: AbortSignal, warnings?: Set<string>): Promise<T | null> =>
  read.catch((error: unknown) => {
    if (!(error instanceof Fault) || signal.aborted) throw error;
    warnings?.add(error.message);
    return null;
  });

/** Works out what the request would do if it ran now. */
async function reviewPending(
  ctx: OperationContext,
  request: Request,
  listing: SummaryInput['listing'],
  signal: AbortSignal,
): Promise<Findings> {
  const warnings = new Set<string>();
  const attempt = <T>(read: Promise<T>): Promise<T | null> => tryRead(read, signal, warnings);
  const archive = await attempt(describeArchive(ctx.deps, request, listing, warnings));
  const discards = await attempt(listRequestDiscards(ctx, request, signal));
  for (const warning of listMismatches(ctx.deps, request, archive)) warnings.add(warning);
  if (archive) {
    for (const line of (await attempt(describeRequestSharing(ctx, request, signal))) ?? []) warnings.add(line);
    for (const line of (await attempt(reviewRequestSecrets(ctx, request, signal)))?.lines ?? []) warnings.add(line);
  }
  const storage = await attempt(checkRequestStorage(ctx, request, signal));
  for (const obstacle of storage?.obstacles ?? []) warnings.add(`the request cannot run yet: ${obstacle}`);
  const account = await foreseeAccount(ctx, request, { details: storage?.lines, discards }, signal);
  return { archive, discards, storage: storage?.lines, account, warnings: [...warnings] };
}

/** Reads what is recorded about a request that is claimed, finished or unreadable. Nobody has to be warned of it. */
async function readStored(
  deps: Dependencies,
  { id, listing }: SummaryInput,
  request: Request | null,
  isClaimed: boolean,
  signal: AbortSignal,
): Promise<Findings> {
  return {
    archive: request && (await tryRead(describeArchive(deps, request, listing, new Set()), signal)),
    discards: getStoredDiscards(deps, id),
    account: isClaimed ? deps.state.request.discards.get(id)?.account : undefined,
    warnings: [],
  };
}

async function describeArchive(
  deps: Dependencies,
  request: Request,
  listing: SummaryInput['listing'],
  warnings: Set<string>,
): Promise<RequestedArchive | null> {
  if (isInPlaceRequest(request) || request.archive === undefined) return null;
  const id = request.archive;
  const { archives } = requireArchiveTools(deps);
  const { bytes, signature } = await archives.store.manifest(id);
  archives.check(bytes, signature);
  const parsed = request.kind === 'Recover' ? readManifest(bytes) : null;
  const group = parsed?.kind === 'group' ? parsed.manifest : null;
  const requested = request.kind === 'Recover' ? request.stacks : [];
  const isCombined = request.kind === 'Recover' && (request.moreArchives ?? request.from) !== undefined;
  const members = isCombined ? (await readRequestedGroup(archives, request)).members : group?.members;
  const ids = members ? members.flatMap(({ stack, archive }) => (requested.includes(stack) ? archive : [])) : [id];
  const manifests = [];
  for (const member of ids) manifests.push((await readArchive(archives, member)).manifest);
  const uncovered = manifests.flatMap((manifest) =>
    describeUncoveredData(manifest).map((omission) => (members ? `${manifest.stack}: ${omission}` : omission)),
  );
  for (const manifest of manifests)
    for (const line of [
      ...describeLiveData(manifest),
      ...describeKilledWriters(manifest),
      ...listCaveats(manifest).map(formatRestoreCaveat),
    ])
      warnings.add(`in the archive of ${manifest.stack}, ${line}`);
  const failures = manifests.flatMap(({ stack }, index) => {
    const failure = findFailedDrill(deps.state, stack, ids[index]!);
    if (failure) warnings.add(describeFailedDrill(ids[index]!, failure));
    return failure ?? [];
  });
  const drills = ids.flatMap((member) => deps.state.archive.drilledAtMs.get(member) ?? []);
  for (const line of manifests.flatMap((manifest) => describeUnfinishedDeploy(deps, manifest))) warnings.add(line);
  const isDrilled = uncovered.length === 0 && drills.length > 0 && drills.length === ids.length;
  const entries = listing ?? [
    ...((await archives.store.list().catch(ignoreCodes('ARCHIVE_STORE_GONE'))) ?? []),
    ...listRememberedCopies(deps).map(({ listed }) => listed),
  ];
  const isIntact = (entry: ArchiveStoreEntry): boolean => deps.state.archive.damagedAtMs.get(entry.id) === null;
  if (members) for (const line of describeOtherChoice(request, entries.filter(isIntact))) warnings.add(line);
  const sizes = [...new Set(ids)].map((member) => {
    const entry = entries.find((candidate) => candidate.id === member);
    return entry?.kind === 'archive' ? entry.sizeBytes : 0;
  });
  return {
    id,
    stacks: manifests.map(({ stack }) => stack),
    group: group?.group ?? null,
    madeAtMs:
      isCombined && manifests.length > 0
        ? Math.min(...manifests.map(({ madeAtMs }) => madeAtMs))
        : (group?.madeAtMs ?? manifests[0]?.madeAtMs ?? 0),
    sizeBytes: sizes.reduce((sum, size) => sum + size, 0),
    uncovered,
    ...(manifests[0]?.only && { only: manifests[0].only }),
    drilledAtMs: isDrilled ? Math.min(...drills) : null,
    ...(failures[0] && { failedDrill: failures[0] }),
    isDamaged: [id, ...ids].some((member) => deps.state.archive.damagedAtMs.get(member) !== null),
  };
}

/** Finds the signs of a misspelled stack or a wrong archive. */
function listMismatches({ store }: Dependencies, request: Request, archive: RequestedArchive | null): string[] {
  const warnings: string[] = [];
  const sources =
    request.kind === 'Recover' ? request.stacks.map((stack) => getArchivedName(request, stack)) : [request.stack];
  for (const stack of sources)
    if (archive && !archive.stacks.includes(stack))
      warnings.push(
        archive.group === null
          ? `the archive is of stack ${archive.stacks.join()}, not of ${stack}`
          : `the archive of group ${archive.group} has no stack ${stack}`,
      );
    else if (!archive && request.kind !== 'Purge' && store.applied(stack) === null)
      warnings.push(`stack ${stack} is not deployed`);
  if (archive?.isDamaged) warnings.push('the archive was found damaged');
  return warnings;
}
