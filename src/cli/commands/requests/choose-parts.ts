// Completes the `only` of a restore request, and asks the controller's state what that choice does.

import type { ControllerInventory } from '../../../app/clone/known-archives.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { Fault, ignoreFault } from '../../../core/fault.ts';
import { type Restore, WHOLE_RESTORE_KEYS } from '../../../core/spec/kinds/request.ts';
import type { CommandContext } from '../../command.ts';
import { type RequestDocument, splitNames } from './build-document.ts';

export interface ChosenParts {
  readonly document: RequestDocument;
  /** Says what goes back and what stays. Empty for a whole restore, and away from the controller's host. */
  readonly parts: readonly string[];
}

export async function chooseParts(
  context: CommandContext,
  given: RequestDocument,
  inventory: ControllerInventory | null,
): Promise<ChosenParts> {
  const unchanged = { document: given, parts: [] };
  const archive = inventory?.archives?.find(({ id }) => id === given['archive']);
  if (given['kind'] !== 'Restore' || archive?.kind !== 'archive') return unchanged;
  if (WHOLE_RESTORE_KEYS.some((key) => given[key] !== undefined)) return unchanged;
  const request = given as Restore;
  // The safety archive of a partial restore can only be restored in part, and the signed request must say so.
  const only = request.only ?? archive.only;
  if (only?.length === 0) return unchanged;
  const isLocal = inventory?.isLocal === true;
  if (only) {
    const parts = isLocal
      ? await describeChoice(context, request, only).catch((error) => tolerate(context, error))
      : [];
    return { document: withParts(request, only), parts };
  }
  const isAsked = isLocal && context.io.interactive && !context.flags['yes'];
  return isAsked ? offerParts(context, request) : unchanged;
}

/** A request without `hooks` runs none, because the signers of earlier releases were told so. */
const withParts = (request: Restore, only: readonly string[]) => ({ ...request, only, hooks: request.hooks ?? 'run' });

const isWrongChoice = (error: unknown): error is Fault =>
  error instanceof Fault && (error.code === 'NOT_FOUND' || error.code === 'USAGE');

/** Signing needs no controller, so only a choice that is known to be wrong prevents it. */
function tolerate({ io, flags }: CommandContext, error: unknown): readonly string[] {
  if (!(error instanceof Fault) || error.code === 'CANCELLED') throw error;
  if (isWrongChoice(error) && !flags['allow-blocked']) throw error;
  io.log(`warning: cannot tell what goes back and what stays: ${oneLine(error.message)}`);
  return [];
}

async function describeChoice(
  context: CommandContext,
  request: Restore,
  only: readonly string[],
): Promise<readonly string[]> {
  const { requests } = await context.openApp('state');
  return (await requests.describeParts(withParts(request, only), context.call)).map(oneLine);
}

async function offerParts(context: CommandContext, request: Restore): Promise<ChosenParts> {
  const { io, stop, call } = context;
  const whole = { document: request, parts: [] };
  // A stack that is gone or unreadable has no parts to offer, but can still be restored as a whole.
  const offered = await (await context.openApp('state')).requests.listParts(request, call).catch(ignoreFault);
  if (!offered || offered.length < 2) return whole;
  const names = offered.map(({ name, services }) => `${name} (${services.join(', ')})`);
  io.log(oneLine(`parts, with their services: ${names.join(', ')}`));
  for (;;) {
    const answer = await io.ask('Which parts or services? [Enter for the whole stack] ', stop);
    if (answer === null) throw new (await import('../../../engine/pipeline.ts')).DeclinedError();
    const only = splitNames([answer]);
    if (only.length === 0) return whole;
    try {
      return { document: withParts(request, only), parts: await describeChoice(context, request, only) };
    } catch (error) {
      if (!isWrongChoice(error)) throw error;
      io.log(oneLine(error.message));
    }
  }
}
