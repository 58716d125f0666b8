// `windlass backups coverage`: shows which writable mounts a backup holds, and how to cover the others.

import { listUncoveredMounts } from '../../../core/archive/coverage.ts';
import { oneLine } from '../../../core/escape-text.ts';
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

export const coverage: Command = {
  path: ['backups', 'coverage'],
  summary: 'show which writable mounts are backed up',
  details:
    'Lists each writable mount as captured, excluded on purpose, or uncovered. It stops nothing and reads no data. Exits with 1 if a mount is uncovered, or if a stack could not be backed up.',
  usage: '[STACK]',
  example: 'windlass backups coverage shop',
  arity: [0, 1],
  remote: true,
  async run({ io, json, args: [stack], openServices, call }) {
    const app = await openServices();
    const results = await app.backups.coverage({ stack }, call);
    const rows = results.flatMap(({ stack, mounts }) =>
      mounts.map(({ service, target, status, reason, source }) =>
        [stack, service, target, status, status === 'captured' ? '-' : reason, source].map(oneLine),
      ),
    );
    const problems = results.flatMap((result) =>
      [
        ...listUncoveredMounts(result),
        ...(result.fault ? [{ ...result.fault, detail: result.fault.message }] : []),
      ].map(({ detail, help = '' }) => `${result.stack}: ${oneLine(detail)}\n  help: ${oneLine(help)}`),
    );
    if (json) io.json(results);
    else {
      if (rows.length > 0) io.table(['STACK', 'SERVICE', 'MOUNT', 'STATUS', 'REASON', 'SOURCE'], rows);
      else if (problems.length === 0) io.log('no writable mounts found');
      if (problems.length > 0) io.print(['', ...new Set(problems)].join('\n'));
    }
    return problems.length > 0 ? EXIT.failed : EXIT.done;
  },
};
