// `windlass backups check`: checks and repairs the archive stores, as the controller does at an interval.

import type { StoreCheckResult } from '../../../app/backups/check.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { plural } from '../../../core/plural.ts';
import { formatSize } from '../../../core/size.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

export const checkStores: Command = {
  path: ['backups', 'check'],
  summary: 'check the archive stores for damage, and repair it',
  details:
    'Looks for lost files, reads the next sample of each store, and repairs damaged archives from the other stores. The controller does the same once a day. Exits with 1 if damage remains or a store cannot be checked.',
  usage: '',
  example: 'windlass backups check',
  arity: [0, 0],
  flags: {
    store: { type: 'string', value: 'NAME', help: 'check only this replica from windlass.yaml' },
    last: { type: 'boolean', help: 'show the result of the last check, without contacting a store' },
  },
  async run({ io, json, flags, openApp, call }) {
    const app = await openApp('state');
    const results = await app.backups.check(
      { store: textFlag(flags, 'store'), showsLast: flags['last'] === true },
      call,
    );
    const rows = results.map((result) => [
      nameStore(result),
      result.endedAtMs === null ? 'never' : `${formatAge(app.system.nowMs() - result.endedAtMs)} ago`,
      result.storedBytes === 0 ? '-' : `${formatSize(result.readBytes)} of ${formatSize(result.storedBytes)}`,
      formatOutcome(result),
    ]);
    if (json) io.json(results);
    else io.table(['STORE', 'CHECKED', 'READ', 'RESULT'], rows);
    for (const result of results)
      if (result.failure) io.log(`${nameStore(result)}: ${result.failure.code}: ${oneLine(result.failure.message)}`);
    if (results.some(({ damaged }) => damaged.length > 0))
      io.log(
        'help: `windlass backups list` shows damaged archives, and `windlass backups accept` gives up those that have vanished',
      );
    return results.some(({ failure, damaged }) => failure !== null || damaged.length > 0) ? EXIT.failed : EXIT.done;
  },
};

const nameStore = ({ replica }: StoreCheckResult): string => (replica === null ? 'main' : `replica ${replica}`);

function formatOutcome({ count, damaged, failure }: StoreCheckResult): string {
  if (damaged.length > 0) return `${plural(damaged.length, 'archive')} damaged`;
  if (failure) return 'failed';
  return count === 0 ? '-' : 'ok';
}
