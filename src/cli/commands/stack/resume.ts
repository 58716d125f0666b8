// `windlass resume`: clears a stack's suspension, stop, hold or rollback.
import type { Command } from '../../command.ts';

export const command: Command = {
  path: ['resume'],
  summary: 'let a stack follow git again',
  details: 'Clears a suspension, stop, hold or rollback.',
  usage: 'STACK',
  example: 'windlass resume shop',
  arity: [1, 1],
  remote: true,
  async run({ io, json, args, openServices }) {
    const app = await openServices('state');
    const stack = args[0] ?? '';
    const result = await app.stacks.resume({ stack });
    const { lifted } = result;
    if (json) io.json(result);
    io.log(
      lifted.length > 0
        ? `${stack} is no longer ${lifted.map((hold) => hold.kind).join(', ')}`
        : `${stack} follows git`,
    );
    return 0;
  },
};
