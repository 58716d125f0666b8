// Warns a signer of the other stacks that a restore affects, before the controller has reported on the request.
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

/** Names the other clients of the databases that go back. The status document knows only which stacks may be clients. */
export async function warnOfClients(
  context: CommandContext,
  request: Request,
  source: {
    readonly isLocal?: boolean | undefined;
    readonly sharedServers?: readonly SharedServer[] | undefined;
  } | null,
): Promise<readonly string[]> {
  if (request.kind !== 'Restore' && request.kind !== 'Recover') return [];
  if (source?.isLocal) return askForClients(context, request);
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

async function askForClients(context: CommandContext, request: Request): Promise<readonly string[]> {
  try {
    return (await (await context.openApp('state')).requests.describeClients({ request }, context.call)).map(oneLine);
  } catch (error) {
    if (!(error instanceof Fault || error instanceof UsageError)) throw error;
    return [`cannot tell whether other stacks use a database that goes back: ${oneLine(error.message)}`];
  }
}
