// Reads the passphrase of a recovery kit from the environment, or from the terminal.
import { UsageError } from '../core/usage-error.ts';
import type { CommandContext } from './command.ts';

const MAX_BYTES = 4_096;

export async function askPassphrase({ io, env, stop }: CommandContext, question: string): Promise<string> {
  const given = env['WINDLASS_KIT_PASSPHRASE'];
  if (given) return given;
  if (!io.interactive)
    throw new UsageError(
      'cannot ask for the passphrase of the kit: not running in a terminal\n  help     set WINDLASS_KIT_PASSPHRASE',
    );
  const typed = (await io.readSecret({ question, maxBytes: MAX_BYTES, signal: stop })).toString('utf8');
  if (typed === '') throw new UsageError('the passphrase is empty');
  return typed;
}
