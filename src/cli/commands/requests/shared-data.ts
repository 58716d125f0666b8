// Warns a signer of failed drills, and of the stacks and secrets that a restore affects, before the controller reports on it.

import { describeFailedDrills } from '../../../app/clone/known-archives.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { Fault } from '../../../core/fault.ts';
import type { SharedServer, StatusReading } from '../../../core/published/document.ts';
import {
  getRecoverTarget,
  getRequestTarget,
  listRequestTargets,
  type Request,
} from '../../../core/spec/kinds/request.ts';
import { describeSharedPlaces, type SharedPlace } from '../../../core/storage/shared-places.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { CommandContext } from '../../command.ts';

export function warnOfSharedData(request: Request, places: readonly SharedPlace[]): readonly string[] {
  if (request.kind === 'Restore' && request.only)
    return describeSharedPlaces(places, [request.stack]).map((line) => `only if it is a chosen part: ${line}`);
  if (request.kind === 'Restore') return describeSharedPlaces(places, [getRequestTarget(request)]);
  const targets = request.kind === 'Recover' ? request.stacks.map((stack) => getRecoverTarget(request, stack)) : [];
  return describeSharedPlaces(places, targets);
}

/**
 * Reads the data that stacks share from the status document, or else from the state directory. It returns an empty list
 * if there is neither, because signing needs no controller.
 */
export async function readSharedData(context: CommandContext, reading: StatusReading): Promise<readonly SharedPlace[]> {
  if (reading.kind === 'verified') return reading.document.sharedData ?? [];
  try {
    return (await context.hasState?.()) ? await (await context.openApp('state')).backups.sharedData() : [];
  } catch (error) {
    if (error instanceof Fault || error instanceof UsageError) return [];
    throw error;
  }
}

/** Reads both the status document and the state directory, because either may be the first to know of a drill. */
export async function warnOfFailedDrills(
  context: CommandContext,
  request: Request,
  reading: StatusReading,
): Promise<readonly string[]> {
  if (!('archive' in request)) return [];
  const published = describeFailedDrills(request, (reading.kind === 'verified' && reading.document.archives) || []);
  try {
    if (published.length > 0 || !(await context.hasState?.())) return published;
    return describeFailedDrills(request, await (await context.openApp('state')).backups.list({ allStores: true }));
  } catch (error) {
    if (error instanceof Fault || error instanceof UsageError) return [];
    throw error;
  }
}

/** Names the other clients of the databases that go back. The status document knows only which stacks may be clients. */
export function warnOfClients(
  request: Request,
  source: { readonly sharedServers?: readonly SharedServer[] | undefined } | null,
): readonly string[] {
  if (request.kind !== 'Restore' && request.kind !== 'Recover') return [];
  const targets = listRequestTargets(request);
  return (source?.sharedServers ?? []).flatMap(({ stack, services, clients }) => {
    const others = clients.filter((client) => !targets.includes(client));
    if (!targets.includes(stack) || others.length === 0) return [];
    const condition = request.kind === 'Restore' && request.only ? 'only if it is a chosen part: ' : '';
    return oneLine(
      `${condition}every database of ${services.join(', ')} in ${stack} goes back, with whatever these stacks keep there: ${others.join(', ')}`,
    );
  });
}

/** Names the secrets that differ from the archive, which only the controller's host can do. */
export async function warnOfSecrets(
  context: CommandContext,
  request: Request,
  isLocal: boolean | undefined,
): Promise<{ readonly lines: readonly string[]; readonly returning?: readonly string[] }> {
  if (request.kind !== 'Restore' && request.kind !== 'Recover') return { lines: [] };
  if (!isLocal) {
    const isUnseen = request.kind === 'Restore' && !request.only && !request.archivedSecrets && !context.flags['pr'];
    const line =
      "any secret that changed after the backup goes back; a pull request or the controller's host names them";
    return { lines: isUnseen ? [line] : [] };
  }
  try {
    const review = await (await context.openApp('state')).requests.reviewSecrets({ request }, context.call);
    return { ...review, lines: review.lines.map(oneLine) };
  } catch (error) {
    if (!(error instanceof Fault || error instanceof UsageError)) throw error;
    if (error instanceof Fault && error.code === 'USAGE' && context.flags['keep-secret']) throw error;
    return { lines: [`cannot tell which secrets go back: ${oneLine(error.message)}`] };
  }
}
