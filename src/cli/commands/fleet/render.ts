// `windlass render`: prints the project that Compose receives for a stack, with secrets masked.

import type { Command } from '../../command.ts';
import { formatDiagnostic } from '../../views/diagnostic.ts';

export const command: Command = {
  path: ['render'],
  summary: 'print the resolved Compose project of a stack',
  details: 'Secrets are masked.',
  usage: 'STACK',
  example: 'windlass render shop -o json',
  arity: [1, 1],
  async run({ io, json, args, openApp }) {
    const app = await openApp('state');
    const { result: model, details: diagnostics } = await app.stacks.render({ stack: args[0] ?? '' });
    for (const diagnostic of diagnostics) io.log(formatDiagnostic(io.stderrPainter, diagnostic));
    if (json) io.json(model);
    else {
      const { stringify } = await import('yaml');
      io.print(stringify(model).trimEnd());
    }
    return 0;
  },
};
