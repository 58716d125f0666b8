// `windlass backups replicate|fetch`: copy archives to and from the replica stores in windlass.yaml.

import { oneLine } from '../../../core/escape-text.ts';
import { plural } from '../../../core/plural.ts';
import { formatSize } from '../../../core/size.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { withTransferLine } from '../../transfer-line.ts';

export const replicate: Command = {
  path: ['backups', 'replicate'],
  summary: 'copy archives to the replica stores now',
  details: 'By default, copies all missing archives to every replica in windlass.yaml.',
  usage: '[ID…]',
  example: 'windlass backups replicate --to offsite',
  arity: [0, 100],
  flags: { to: { type: 'string', value: 'NAME', help: 'copy only to this replica' } },
  async run({ io, json, flags, args, openApp, call }) {
    const app = await openApp('state');
    const input = { ids: args, to: textFlag(flags, 'to') };
    const { result, details: runs } = await app.backups.replicate(input, withTransferLine(io, call));
    if (runs.length === 0)
      throw new UsageError(
        'no replicas are configured in windlass.yaml\n  help     add one under archives.replicas; see `windlass schema controller`',
      );
    if (json) io.json(result);
    else
      for (const { name, done, fault } of runs) {
        if (done)
          io.print(
            `${name}: ${plural(done.archives.length, 'archive')}, ${plural(done.blobs, 'blob')}, ${formatSize(done.sizeBytes)} copied`,
          );
        for (const failure of done?.failures ?? [])
          io.print(`  ${failure.id.slice(0, 12)}: ${failure.code}: ${oneLine(failure.message)}`);
        if (fault && !done?.failures.length)
          io.print(`${name}: failed: ${fault.code}: ${oneLine(fault.message)}\n  help     ${fault.help}`);
      }
    const [first] = runs.flatMap(({ name, done }) => (done?.archives ?? []).map((id) => ({ name, id })));
    if (first) {
      const { signedBy } = (await app.backups.show({ id: first.id })).result;
      io.log(
        `to fetch an archive on another machine: windlass backups fetch ${first.id.slice(0, 12)} --from ${first.name} --trust-key ${signedBy}`,
      );
    }
    return runs.every((run) => run.fault === null) ? EXIT.done : EXIT.failed;
  },
};

export const fetchArchive: Command = {
  path: ['backups', 'fetch'],
  summary: 'copy an archive from a replica to the main store',
  details: "The archive's signature and every digest are verified.",
  usage: 'ID',
  example: 'windlass backups fetch 4be1c2d0c7f1 --from offsite --trust-key BASE64',
  arity: [1, 1],
  flags: {
    from: { type: 'string', value: 'NAME', help: "the replica's name in windlass.yaml" },
    'trust-key': {
      type: 'string',
      value: 'KEY',
      help: 'the signing key, if another controller created the archive',
    },
  },
  async run({ io, json, flags, args, openApp, call }) {
    const from = textFlag(flags, 'from');
    if (from === undefined) throw new UsageError('specify the replica with --from NAME');
    const app = await openApp('state');
    const input = { id: args[0] ?? '', from, trustKey: textFlag(flags, 'trust-key') };
    const result = await app.backups.fetch(input, withTransferLine(io, call));
    if (json) io.json(result);
    else io.print(`${result.id}: ${plural(result.blobs, 'blob')}, ${formatSize(result.sizeBytes)} copied`);
    return EXIT.done;
  },
};
