// `windlass resume`: clears a stack's suspension, stop, hold or rollback.
import { describeResume } from '../../../core/status/describe-resume.ts';
import type { Command } from '../../command.ts';

export const command: Command = {
  path: ['resume'],
  summary: 'let a stack follow git again',
  details:
    'Ends a suspension, stop, hold or rollback. A rollback or hold beneath a suspension stays until the next resume.',
  usage: 'STACK',
  example: 'windlass resume shop',
  arity: [1, 1],
  remote: true,
  async run({ io, json, args, openServices }) {
    const app = await openServices('state');
    const stack = args[0] ?? '';
    const result = await app.stacks.resume({ stack });
    if (json) io.json(result);
    io.log(describeResume(stack, result));
    return 0;
  },
};
