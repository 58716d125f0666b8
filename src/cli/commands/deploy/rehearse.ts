// `windlass rehearse`: tries an update on an isolated copy of a stack's latest archive.
import { Fault } from '../../../core/fault.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT, toExitCode } from '../../exit-codes.ts';
import { withTransferLine } from '../../transfer-line.ts';
import { formatFault } from '../../views/fault.ts';
import { formatRehearsal } from '../../views/rehearsal.ts';

const EXITS = { passed: EXIT.done, failed: EXIT.failed, inconclusive: EXIT.inconclusive } as const;

export const command: Command = {
  path: ['rehearse'],
  summary: 'try an update on a copy of the real data',
  details:
    "Restores the stack's latest archive in isolation, deploys the newest commit onto that copy, runs its `test` hooks and removes it. Exits with 0 if that passed, 1 if it failed, and 7 if it could not run or had no data.",
  usage: 'STACK',
  example: 'windlass rehearse shop',
  arity: [1, 1],
  drains: true,
  flags: {
    at: { type: 'string', value: 'REF', help: 'rehearse this commit, branch or tag, even if it is not merged' },
  },
  async run({ io, json, flags, args, openApp, call }) {
    try {
      const input = { stack: args[0] ?? '', at: textFlag(flags, 'at') };
      const result = await (await openApp()).deployments.rehearse(input, withTransferLine(io, call));
      if (json) io.json(result);
      else io.print(formatRehearsal(result).join('\n'));
      return EXITS[result.outcome];
    } catch (error) {
      // Exit code 1 means that the update was tried and failed, so an error that would have that code exits as
      // inconclusive instead.
      if (!(error instanceof Fault) || toExitCode(error) !== EXIT.failed) throw error;
      io.log(formatFault(io.stderrPainter, error));
      return EXIT.inconclusive;
    }
  },
};
