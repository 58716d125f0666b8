// Warns a signer of the other stacks that a restore affects, before the controller has reported on the request.
import { Fault } from '../../../core/fault.ts';
import type { StatusReading } from '../../../core/published/document.ts';
import { getRecoverTarget, getRequestTarget, type Request } from '../../../core/spec/kinds/request.ts';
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
