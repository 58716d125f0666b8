// Completes the `only` and `hooks` of a restore request, and checks that choice against the controller's state.

import type { ControllerInventory } from '../../../app/clone/known-archives.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { Fault, ignoreFault } from '../../../core/fault.ts';
import { listUntouched } from '../../../core/request/partial-restore.ts';
import { type Restore, WHOLE_RESTORE_KEYS } from '../../../core/spec/kinds/request.ts';
import type { CommandContext } from '../../command.ts';
import { type RequestDocument, splitNames } from './build-document.ts';

export async function chooseParts(
  context: CommandContext,
  given: RequestDocument,
  inventory: ControllerInventory | null,
): Promise<RequestDocument> {
  const archive = inventory?.archives?.find(({ id }) => id === given['archive']);
  if (given['kind'] !== 'Restore' || archive?.kind !== 'archive') return given;
  if (WHOLE_RESTORE_KEYS.some((key) => given[key] !== undefined)) return given;
  const request = given as Restore;
  // The safety archive of a partial restore can only be restored in part, and the signed request must say so.
  const only = request.only ?? archive.only;
  if (only?.length === 0) return given;
  const isLocal = inventory?.isLocal === true;
  if (only) {
    const document = withParts(request, only);
    if (!isLocal) return document;
    return (await reviewChoice(context, document).catch((error) => tolerate(context, error))) ?? document;
  }
  const isAsked = isLocal && context.io.interactive && !context.flags['yes'];
  return isAsked ? offerParts(context, request) : given;
}

/** A request without `hooks` runs none, because the signers of earlier releases were told so. */
const withParts = (request: Restore, only: readonly string[]) => ({ ...request, only, hooks: request.hooks ?? 'auto' });

const isWrongChoice = (error: unknown): error is Fault =>
  error instanceof Fault && (error.code === 'NOT_FOUND' || error.code === 'USAGE');

/** Signing needs no controller, so only a choice that is known to be wrong prevents it. */
function tolerate({ io, flags }: CommandContext, error: unknown): null {
  if (!(error instanceof Fault) || error.code === 'CANCELLED') throw error;
  if (isWrongChoice(error) && !flags['allow-blocked']) throw error;
  io.log(`warning: cannot tell what goes back and what stays: ${oneLine(error.message)}`);
  return null;
}

/** Asks on a terminal about the hook actions that the rules leave undecided. The answer becomes a part of the request. */
async function reviewChoice(context: CommandContext, document: ReturnType<typeof withParts>): Promise<RequestDocument> {
  const { io, flags, call } = context;
  const { requests } = await context.openApp('state');
  const facts = await requests.describeParts(document, call);
  if (facts.undecidedActions.length > 0 && io.interactive && !flags['yes'] && flags['hooks'] === undefined) {
    const writable = [...facts.exposed, ...facts.unarchived].join(', ') || "another stack's database";
    io.log(oneLine(`these hook actions may also change ${writable}: ${facts.undecidedActions.join(', ')}`));
    const answer = await ask(context, 'Run them? A migration should run, but not the load of a dump. [y/N] ');
    if (!/^y(?:es)?$/i.test(answer.trim())) return reviewChoice(context, { ...document, hooks: 'cautious' });
  }
  // A deploy before the request runs can add hooks and one-shots, so what the signers read is signed too.
  const stays = listUntouched(facts);
  return stays.length > 0 ? { ...document, stays } : document;
}

async function ask({ io, stop }: CommandContext, question: string): Promise<string> {
  const answer = await io.ask(question, stop);
  if (answer === null) throw new (await import('../../../engine/pipeline.ts')).DeclinedError();
  return answer;
}

async function offerParts(context: CommandContext, request: Restore): Promise<RequestDocument> {
  const { io, call } = context;
  // A stack that is gone or unreadable has no parts to offer, but can still be restored as a whole.
  const offered = await (await context.openApp('state')).requests.listParts(request, call).catch(ignoreFault);
  if (!offered || offered.length < 2) return request;
  const names = offered.map(({ name, services }) => `${name} (${services.join(', ')})`);
  io.log(oneLine(`parts, with their services: ${names.join(', ')}`));
  for (;;) {
    const answer = await ask(context, 'Which parts or services? [Enter for the whole stack] ');
    const only = splitNames([answer]);
    if (only.length === 0) return request;
    try {
      return await reviewChoice(context, withParts(request, only));
    } catch (error) {
      if (!isWrongChoice(error)) throw error;
      io.log(oneLine(error.message));
    }
  }
}
