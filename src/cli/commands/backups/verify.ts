// `windlass backups verify`: checks the signatures and digests of archives.

import type { ArchiveVerification } from '../../../app/backups/verify.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { plural } from '../../../core/plural.ts';
import { formatSize } from '../../../core/size.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { STORE_FLAG } from './backups.ts';

export const verify: Command = {
  path: ['backups', 'verify'],
  summary: 'check the integrity of archives',
  details: 'Reads each archive in full and checks its signature and every digest.',
  usage: 'ID…',
  example: 'windlass backups verify 4be1c2d0c7f1',
  arity: [1, 100],
  flags: { store: STORE_FLAG },
  async run({ io, json, flags, args, openApp, call }) {
    const app = await openApp('state');
    const results: ArchiveVerification[] = [];
    const onItem = (result: ArchiveVerification): void => {
      results.push(result);
      if (!json) for (const line of formatVerification(result)) io.print(line);
    };
    try {
      await app.backups.verify({ store: textFlag(flags, 'store'), ids: args }, { ...call, onItem });
    } finally {
      // A cancelled run reports what it has verified. A usage error prints no result.
      if (json && (results.length > 0 || call.signal.aborted)) io.json(results);
    }
    return results.every((result) => 'wrong' in result && result.wrong.length === 0) ? EXIT.done : EXIT.failed;
  },
};

function formatVerification(result: ArchiveVerification): readonly string[] {
  const name = result.id.slice(0, 12);
  if ('fault' in result)
    return [
      `${name}: could not be read: ${result.fault.code}: ${oneLine(result.fault.message)}`,
      `  help: ${result.fault.help}`,
    ];
  if (result.wrong.length === 0)
    return [`${name}: ok, ${plural(result.blobs, 'blob')}, ${formatSize(result.sizeBytes)}`];
  return [`${name}: damaged`, ...result.wrong.map((problem) => `  ${problem.kind} ${problem.digest}: ${problem.what}`)];
}
