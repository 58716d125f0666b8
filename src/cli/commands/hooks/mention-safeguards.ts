// Tells the user that `hooks run` and `hooks graph` leave out the safeguards of `pre_update`: the rehearsal and the
// backup that a deploy adds to that phase.
import type { SharedServices } from '../../../app/remote/shared-services.ts';
import { ignoreFault } from '../../../core/fault.ts';
import type { HookPhase } from '../../../core/spec/kinds/hooks.ts';
import type { CommandContext } from '../../command.ts';

/** Returns whether the phase has safeguards. */
export async function mentionSafeguards(
  io: CommandContext['io'],
  hooks: SharedServices['hooks'],
  input: { readonly stack: string; readonly phase: HookPhase },
): Promise<boolean> {
  if (input.phase !== 'pre_update') return false;
  // An error is ignored, because the deployed hooks can run even if the newest commit is invalid.
  const safeguards = (await hooks.show(input).catch(ignoreFault))?.[0]?.safeguards;
  if (!safeguards) return false;
  const steps = safeguards.takesBackup
    ? 'the rehearsal and the backup, which are steps'
    : 'the rehearsal, which is a step';
  io.log(`this leaves out ${steps} of a deploy; to rehearse now, run \`windlass rehearse ${input.stack}\``);
  return true;
}
