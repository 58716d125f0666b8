// `windlass trust accept`: lets the operator accept rewritten history, or a signed tip above unsigned commits.

import { UsageError } from '../../../core/usage-error.ts';
import type { Command } from '../../command.ts';

export const accept: Command = {
  path: ['trust', 'accept'],
  summary: 'accept rewritten or partly unsigned history',
  details:
    'Accepts a tip that does not descend from the last accepted commit or, with `trust.deploy: all`, a signed tip above unsigned commits. Review those commits first.',
  usage: 'TIP',
  example: 'windlass trust accept 4be1c2d0c7f1',
  arity: [1, 1],
  async run({ io, json, args, openApp }) {
    const prefix = args[0] ?? '';
    if (!/^[0-9a-f]{12,40}$/.test(prefix)) throw new UsageError('TIP must be a commit ID of at least 12 hex digits');
    const result = await (await openApp('state')).trust.accept({ tip: prefix });
    if (json) io.json(result);
    io.log(`${result.accepted.slice(0, 12)} is accepted`);
    return 0;
  },
};
