// `windlass backups verify`: checks the signatures and digests of archives.

import type { App } from '../../../app/app.ts';
import { toUnreadableArchive, type UnreadableArchive } from '../../../app/backups/verify.ts';
import { plural } from '../../../core/plural.ts';
import { formatSize } from '../../../core/size.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { oneLine } from '../../views/table.ts';
import { STORE_FLAG } from './backups.ts';

export const verify: Command = {
  path: ['backups', 'verify'],
  summary: 'check the integrity of archives',
  details: 'Reads each archive in full and checks its signature and every digest.',
  usage: 'ID…',
  example: 'windlass backups verify 4be1c2d0c7f1',
  arity: [1, 100],
  flags: { store: STORE_FLAG },
  async run({ io, json, flags, args, openApp, forceStop }) {
    const archives = (await openApp('state')).openArchives(textFlag(flags, 'store'));
    const resolved: { readonly id: string; readonly fault: UnreadableArchive['fault'] | null }[] = [];
    // Resolve all IDs first, so that a typo is reported before the slow verification starts.
    for (const idPrefix of args)
      resolved.push(
        await archives.find(idPrefix).then(
          (id) => ({ id, fault: null }),
          (error: unknown) => {
            const unreadable = toUnreadableArchive(error, idPrefix, forceStop);
            if (unreadable.fault.code === 'USAGE') throw error;
            return unreadable;
          },
        ),
      );
    const results: (Verification | UnreadableArchive)[] = [];
    const report = (result: Verification | UnreadableArchive): void => {
      results.push(result);
      if (!json) for (const line of formatVerification(result)) io.print(line);
    };
    try {
      for (const { id, fault } of resolved)
        report(
          fault !== null
            ? { id, fault }
            : await archives.verify(id, forceStop).catch((error: unknown) => toUnreadableArchive(error, id, forceStop)),
        );
    } finally {
      if (json) io.json(results);
    }
    return results.every((result) => 'wrong' in result && result.wrong.length === 0) ? EXIT.done : EXIT.failed;
  },
};

type Verification = Awaited<ReturnType<App['archives']['verify']>>;

function formatVerification(result: Verification | UnreadableArchive): readonly string[] {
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
