// Completes the `only` of a restore request, and asks the controller's state what that choice does.

import type { ControllerInventory } from '../../../app/clone/known-archives.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { Fault, ignoreFault } from '../../../core/fault.ts';
import { describePartialRestore } from '../../../core/request/partial-restore.ts';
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
    const document = withParts(request, only);
    if (!isLocal) return { document, parts: [] };
    return reviewChoice(context, document).catch((error) => ({ document, parts: tolerate(context, error) }));
  }
  const isAsked = isLocal && context.io.interactive && !context.flags['yes'];
  return isAsked ? offerParts(context, request) : unchanged;
}

/** A request without `hooks` runs none, because the signers of earlier releases were told so. */
const withParts = (request: Restore, only: readonly string[]) => ({ ...request, only, hooks: request.hooks ?? 'auto' });

const isWrongChoice = (error: unknown): error is Fault =>
  error instanceof Fault && (error.code === 'NOT_FOUND' || error.code === 'USAGE');

/** Signing needs no controller, so only a choice that is known to be wrong prevents it. */
function tolerate({ io, flags }: CommandContext, error: unknown): readonly string[] {
  if (!(error instanceof Fault) || error.code === 'CANCELLED') throw error;
  if (isWrongChoice(error) && !flags['allow-blocked']) throw error;
  io.log(`warning: cannot tell what goes back and what stays: ${oneLine(error.message)}`);
  return [];
}

/** Asks on a terminal about the hook actions that the rules leave undecided. The answer becomes a part of the request. */
async function reviewChoice(context: CommandContext, document: ReturnType<typeof withParts>): Promise<ChosenParts> {
  const { io, flags, call } = context;
  const { requests } = await context.openApp('state');
  const facts = await requests.describeParts(document, call);
  if (facts.undecidedActions.length > 0 && io.interactive && !flags['yes'] && flags['hooks'] === undefined) {
    const writable = [...facts.exposed, ...facts.unarchived].join(', ') || "another stack's database";
    io.log(oneLine(`these hook actions may also change ${writable}: ${facts.undecidedActions.join(', ')}`));
    const answer = await ask(context, 'Run them? A migration should run, but not the load of a dump. [y/N] ');
    if (!/^y(?:es)?$/i.test(answer.trim())) return reviewChoice(context, { ...document, hooks: 'cautious' });
  }
  return { document, parts: describePartialRestore(facts).map(oneLine) };
}

async function ask({ io, stop }: CommandContext, question: string): Promise<string> {
  const answer = await io.ask(question, stop);
  if (answer === null) throw new (await import('../../../engine/pipeline.ts')).DeclinedError();
  return answer;
}

async function offerParts(context: CommandContext, request: Restore): Promise<ChosenParts> {
  const { io, call } = context;
  const whole = { document: request, parts: [] };
  // A stack that is gone or unreadable has no parts to offer, but can still be restored as a whole.
  const offered = await (await context.openApp('state')).requests.listParts(request, call).catch(ignoreFault);
  if (!offered || offered.length < 2) return whole;
  const names = offered.map(({ name, services }) => `${name} (${services.join(', ')})`);
  io.log(oneLine(`parts, with their services: ${names.join(', ')}`));
  for (;;) {
    const answer = await ask(context, 'Which parts or services? [Enter for the whole stack] ');
    const only = splitNames([answer]);
    if (only.length === 0) return whole;
    try {
      return await reviewChoice(context, withParts(request, only));
    } catch (error) {
      if (!isWrongChoice(error)) throw error;
      io.log(oneLine(error.message));
    }
  }
}
