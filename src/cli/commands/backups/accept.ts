// `windlass backups accept`: starts afresh in place of an archive store that is gone.

import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { STORE_FLAG } from './backups.ts';

export const acceptStore: Command = {
  path: ['backups', 'accept'],
  summary: 'accept an archive store that was emptied or replaced',
  details:
    'Windlass refuses a store that has lost all its archives or a restic repository, because its disk may not be mounted. This makes it use whatever is there now. It deletes no archive, but the next prune frees the blobs of missing manifests.',
  usage: '',
  example: 'windlass backups accept --store offsite',
  arity: [0, 0],
  flags: { store: STORE_FLAG },
  async run({ io, json, flags, openApp }) {
    const result = await (await openApp('state')).backups.accept({ store: textFlag(flags, 'store') });
    const name = result.store === null ? 'the archive store' : `replica ${result.store}`;
    if (json) io.json(result);
    else if (result.givenUp) {
      const ids = result.givenUp.map((id) => id.slice(0, 12)).join(', ');
      io.print(
        `${name} no longer waits for the missing files of ${ids}; the next prune may delete the rest of their data`,
      );
    } else io.print(result.wasGone ? `${name} starts afresh` : `${name} has not lost its archives; nothing changed`);
    return EXIT.done;
  },
};
