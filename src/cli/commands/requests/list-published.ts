// `windlass requests` away from the controller's host: answers from the status document.
import type { CommandContext } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { createUnknownFault, lookUpPublished } from '../../published.ts';
import { formatSummary, formatSummaryTable } from '../../views/request-summary.ts';

/** Returns the exit code, or null if this machine's own configuration and ledger should answer. */
export async function showPublishedRequests(context: CommandContext, id: string | undefined): Promise<number | null> {
  const { io, json, flags } = context;
  const lookup = await lookUpPublished(context, ({ isUsed, fleet }) => isUsed && fleet !== null);
  if (lookup === null) return null;
  const { clone, reading, host } = lookup;
  const document = reading.kind === 'verified' ? reading.document : null;
  if (flags['receipt'] === true) {
    const receipt = document?.receipts.find((candidate) => candidate.id === id);
    if (!receipt) throw createUnknownFault(`no receipt for request ${id} has been published`, reading);
    io.json(receipt);
    return EXIT.done;
  }
  // With a trust anchor the signatures can still be evaluated here, and the outcome is reported as unknown.
  if (document === null && host?.fleet) return null;
  const { listCloneRequests } = await import('../../../app/published/list-requests.ts');
  const requests = await listCloneRequests(clone, document, id);
  const [first] = requests;
  if (first === undefined && document === null)
    throw createUnknownFault("the controller's requests are unknown", reading);
  const status =
    reading.kind === 'verified' ? { publishedAtMs: reading.document.publishedAtMs, isStale: reading.isStale } : null;
  const results = requests.map((request) => ({ ...request, status }));
  if (json) io.json(id === undefined ? results : results[0]);
  else if (first === undefined) io.log('the status document lists no requests');
  else io.print(id === undefined ? formatSummaryTable(requests, io.width) : formatSummary(io, first, Date.now()));
  return EXIT.done;
}
