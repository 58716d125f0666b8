// `windlass backups replicate|fetch`: copy archives to and from the replica stores in windlass.yaml.

import { plural } from '../../../core/plural.ts';
import { formatSize } from '../../../core/size.ts';
import { type Command, textFlag, UsageError } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { oneLine } from '../../views/table.ts';

export const replicate: Command = {
  path: ['backups', 'replicate'],
  summary: 'copy archives to the replica stores now',
  details: 'By default, copies all missing archives to every replica in windlass.yaml.',
  usage: '[ID…]',
  example: 'windlass backups replicate --to offsite',
  arity: [0, 100],
  flags: { to: { type: 'string', value: 'NAME', help: 'copy only to this replica' } },
  async run({ io, json, flags, args, openApp, forceStop }) {
    const app = await openApp('state');
    const ids = [];
    for (const idPrefix of args) ids.push(await app.archives.find(idPrefix));
    const results = await app.replicate({
      signal: forceStop,
      note: (line) => io.log(oneLine(line)),
      ...(ids.length > 0 ? { ids } : {}),
      ...(textFlag(flags, 'to') === undefined ? {} : { to: textFlag(flags, 'to') as string }),
    });
    if (results.length === 0)
      throw new UsageError(
        'no replicas are configured in windlass.yaml\n  help     add one under archives.replicas; see `windlass schema controller`',
      );
    if (json) io.json(results.map(({ name, done, fault }) => ({ replica: name, ...done, fault })));
    else
      for (const { name, done, fault } of results) {
        if (done)
          io.print(
            `${name}: ${plural(done.archives.length, 'archive')}, ${plural(done.blobs, 'blob')}, ${formatSize(done.sizeBytes)} copied`,
          );
        for (const failure of done?.failures ?? [])
          io.print(`  ${failure.id.slice(0, 12)}: ${failure.code}: ${oneLine(failure.message)}`);
        if (fault && !done?.failures.length)
          io.print(`${name}: failed: ${fault.code}: ${oneLine(fault.message)}\n  help     ${fault.help}`);
      }
    const [first] = results.flatMap(({ name, done }) => (done?.archives ?? []).map((id) => ({ name, id })));
    if (first) {
      const { signedBy } = await app.archives.show(first.id);
      io.log(
        `to fetch an archive on another machine: windlass backups fetch ${first.id.slice(0, 12)} --from ${first.name} --trust-key ${signedBy}`,
      );
    }
    return results.every((result) => result.fault === null) ? EXIT.done : EXIT.failed;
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
  async run({ io, json, flags, args, openApp, forceStop }) {
    const from = textFlag(flags, 'from');
    if (from === undefined) throw new UsageError('specify the replica with --from NAME');
    const app = await openApp('state');
    const id = await app.openArchives(from).find(args[0] ?? '');
    const result = await app.fetchFromReplica(from, id, textFlag(flags, 'trust-key'), forceStop);
    if (json) io.json({ id, ...result });
    else io.print(`${id}: ${plural(result.blobs, 'blob')}, ${formatSize(result.sizeBytes)} copied`);
    return EXIT.done;
  },
};
