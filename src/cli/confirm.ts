// Asks the user to confirm an action, unless --yes was given.

import { UsageError } from '../core/usage-error.ts';
import type { CommandContext } from './command.ts';

/** Throws DeclinedError if the user declines, and UsageError if there is no terminal to ask on. */
export async function requireConfirmation(
  { io, flags, stop }: Pick<CommandContext, 'io' | 'flags' | 'stop'>,
  question: string,
  help = 'review the output above, then pass --yes',
): Promise<void> {
  if (flags['yes']) return;
  if (!io.interactive)
    throw new UsageError(`cannot ask for confirmation: not running in a terminal\n  help     ${help}`);
  if (await io.confirm(question, stop)) return;
  const { DeclinedError } = await import('../engine/pipeline.ts');
  throw new DeclinedError();
}
