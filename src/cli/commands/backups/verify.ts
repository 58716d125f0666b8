// `windlass backups verify`: checks the signatures and digests of archives.

import type { ArchiveVerification } from '../../../app/backups/verify.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { plural } from '../../../core/plural.ts';
import { formatSize } from '../../../core/size.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { withTransferLine } from '../../transfer-line.ts';
import { STORE_FLAG } from './backups.ts';

export const verify: Command = {
  path: ['backups', 'verify'],
  summary: 'check the integrity of archives',
  details:
    'Checks the signature and the digests of each archive. Of a large volume or folder in restic, it checks the structure and reads a sample, which changes with each run.',
  usage: 'ID…',
  example: 'windlass backups verify 4be1c2d0c7f1',
  arity: [1, 100],
  flags: { store: STORE_FLAG, full: { type: 'boolean', help: 'read all data instead of a sample' } },
  async run({ io, json, flags, args, openApp, call }) {
    const app = await openApp('state');
    const results: ArchiveVerification[] = [];
    const onItem = (result: ArchiveVerification): void => {
      results.push(result);
      if (!json) for (const line of formatVerification(result)) io.print(line);
    };
    try {
      const input = { store: textFlag(flags, 'store'), ids: args, isFull: flags['full'] === true };
      await app.backups.verify(input, { ...withTransferLine(io, call), onItem });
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
    return [
      result.sampled
        ? `${name}: ok in a sample of ${formatSize(result.sizeBytes)}; --full reads all data`
        : `${name}: ok, ${plural(result.blobs, 'blob')}, ${formatSize(result.sizeBytes)}`,
    ];
  return [`${name}: damaged`, ...result.wrong.map((problem) => `  ${problem.kind} ${problem.digest}: ${problem.what}`)];
}
