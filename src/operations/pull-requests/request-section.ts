// The comment section for the requests that a pull request adds, changes or removes.
import { code, joinBlocks, list } from '../../core/markdown/markdown.ts';
import { decideRequestVerdict, formatRequest } from '../../core/markdown/request.ts';
import { redactJson } from '../../core/redact-json.ts';
import { listRequestFields } from '../../core/request/fields.ts';
import { isTerminal } from '../../core/request/lifecycle.ts';
import type { RequestSummary } from '../../core/request/summary.ts';
import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import { isMisnamedRequest, parseRequestPath, readRequest } from '../../core/trust/request/request-file.ts';
import { createSummaryCache } from '../requests/summary-cache.ts';
import { loadAcceptedTrust } from '../trust/accepted-trust.ts';
import { readBoundedFile } from '../trust/bounded-file.ts';
import { previewRequests } from '../trust/preview-requests.ts';
import { listSignerComments } from '../trust/signer-comments.ts';
import type { EvaluatedRequest, TrustSnapshot } from '../trust/trust-snapshot.ts';
import { createRequestCheck } from './check-requests.ts';
import { mergeSections } from './compose-report.ts';
import type { Section, SectionInput, SectionProvider } from './section.ts';

const MAX_REQUESTS = 20;
const SUMMARY_TTL_MS = 5 * 60_000;

type Summarise = (id: string, evaluated: EvaluatedRequest | undefined, isMerged: boolean) => Promise<RequestSummary>;

export function createRequestSection(): SectionProvider {
  const summariseCached = createSummaryCache(SUMMARY_TTL_MS);
  const check = createRequestCheck();
  return async (input) => {
    const { ctx, source, head, changedPaths, signal } = input;
    const { trust: config } = ctx.deps;
    const relevant = changedPaths.filter((path) => parseRequestPath(path) !== null || isMisnamedRequest(path));
    if (relevant.length === 0) return null;
    const present = new Set((await source.list(head)).entries.map(({ path }) => path));
    const written = relevant.filter((path) => present.has(path));
    const removals = describeRemovals(
      input,
      relevant.filter((path) => !present.has(path)),
    );
    if (written.length === 0) return removals;
    if (!config?.anchor) return refuse('Requests', 'the controller has no `trust.anchor`, so it runs no request');
    if (written.length > MAX_REQUESTS)
      return refuse('Requests', `more than ${MAX_REQUESTS} requests cannot be shown, so split the pull request`);

    const trust = await loadAcceptedTrust(ctx.deps, () => input.snapshot.revision.commit);
    const summarise: Summarise = async (id, evaluated, isMerged) => {
      const evaluation = evaluated?.evaluation ?? null;
      const summary = await summariseCached(ctx, { id, evaluation, isMerged: input.mergeCommit !== null }, signal);
      return evaluated && !isMerged ? check(input, trust, evaluated, summary) : summary;
    };
    const sections: Section[] = [];
    for (const path of written) sections.push(await describeFile(input, trust, path, summarise));
    return mergeSections(removals ? [...sections, removals] : sections);
  };
}

async function describeFile(
  { ctx, source, head, mergeCommit, isClosed = false }: SectionInput,
  trust: TrustSnapshot,
  path: string,
  summarise: Summarise,
): Promise<Section> {
  const { redact, clock } = ctx.deps;
  const id = parseRequestPath(path);
  if (id === null)
    return refuse(
      code(redact(path)),
      'this is not a request, because its name is not `requests/ID.yaml` in lower case',
    );
  const deps = { ...ctx.deps, source };
  const entry = (await source.list(head)).entries.find((candidate) => candidate.path === path);
  const bytes = entry?.mode.startsWith('100') ? await readBoundedFile(deps, entry.oid) : new Uint8Array();
  const subject = hashFileBytes(bytes);
  const onBranch = trust.requests.find((request) => request.id === id);
  const stored = trust.ledger.snapshot(id);
  const isOnBranch = onBranch !== undefined && hashFileBytes(onBranch.bytes) === subject;
  const isMerged = isOnBranch || mergeCommit !== null;
  const hasOwnRecord = stored?.subject === subject;
  const isUsed = stored !== null && (isTerminal(stored.state) || trust.ledger.spent().ids.has(id));
  // The outcome of an earlier request with this ID must not pass for the outcome of this one.
  // One that ran from a standby repository reaches the branch only afterwards, for the record.
  const isRecord = hasOwnRecord && stored.state === 'succeeded';
  if (isUsed && !isRecord && !(isMerged && hasOwnRecord))
    return refuse(`Request ${code(id)}`, 'this ID was already used, so create a new request');
  if (mergeCommit !== null && !isOnBranch && !isUsed && (onBranch || !hasOwnRecord))
    return refuse(`Request ${code(id)}`, 'a later commit changed or removed the file, so this version does not run');

  const signed = isMerged
    ? { ...trust, requests: isOnBranch ? [onBranch] : [] }
    : { ...trust, ...(await previewRequests(deps, trust, head, [path])) };
  const evaluation = signed.requests[0]?.evaluation ?? null;
  const summary = await summarise(id, signed.requests[0], isMerged);
  const request = readRequest(path, bytes).file?.request;
  const fields = listRequestFields(request);
  const notes = {
    said: await listSignerComments(signed, id),
    ignored: evaluation?.ignored ?? [],
  };
  const { state, headline } = decideRequestVerdict(summary, isMerged);
  // Escaping can split a secret, so the values are redacted before they are formatted.
  const view = redactJson({ summary, fields }, redact);
  return {
    markdown: formatRequest({ ...view, ...redactJson(notes, redact), isMerged, isClosed, nowMs: clock.nowMs() }),
    state,
    description: `${headline}: ${id}`,
    isProvisional: !summary.isFinished && summary.state !== 'gone',
    outlivesClosing: summary.requester !== null && !summary.isFinished && summary.state !== 'gone',
    unmergedRequests: isMerged ? [] : [view],
  };
}

function describeRemovals({ ctx, mergeCommit }: SectionInput, paths: readonly string[]): Section | null {
  const ids = paths.flatMap((path) => parseRequestPath(path) ?? []);
  if (ids.length === 0) return null;
  const describe = (id: string): string => {
    const { ledger } = ctx.deps.trust ?? {};
    const state = ledger?.snapshot(id)?.state;
    if (state && (isTerminal(state) || ledger?.receipt(id)))
      return `${code(id)} is not affected: its state is ${state}`;
    return `${code(id)} is cancelled${mergeCommit === null ? ' by the merge' : ''}`;
  };
  return {
    markdown: joinBlocks(['### Removed requests', list(ids.slice(0, 100).map(describe))]),
    state: 'success',
    description: 'Removes requests',
  };
}

/** `title` and `reason` are Markdown. */
const refuse = (title: string, reason: string): Section => ({
  markdown: `### ${title}: Refused\n\n${reason[0]?.toUpperCase()}${reason.slice(1)}.`,
  state: 'failure',
  description: `Refused: ${reason.replaceAll('`', '')}`,
});
