// `windlass backups export|import`: transfer an archive as a single file.

import { formatSize } from '../../../core/size.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { withTransferLine } from '../../transfer-line.ts';

export const exportArchive: Command = {
  path: ['backups', 'export'],
  summary: 'export an archive to a single file',
  details: 'The file (.bak, or .bkg for a group) can be inspected with `tar` and `sha256sum`.',
  usage: 'ID FILE',
  example: 'windlass backups export 4be1c2d0c7f1 shop.bak',
  arity: [2, 2],
  async run({ io, json, args: [id = '', path = ''], openApp, call }) {
    const result = await (await openApp('state')).backups.export({ id, path }, withTransferLine(io, call));
    if (json) io.json(result);
    else io.print(`${path}: ${formatSize(result.sizeBytes)}`);
    io.log(`to import it elsewhere: windlass backups import ${path} --trust-key ${result.signedBy}`);
    return EXIT.done;
  },
};

export const importArchive: Command = {
  path: ['backups', 'import'],
  summary: 'import a .bak or .bkg file into the archive store',
  details: 'Every digest and signature is verified first.',
  usage: 'FILE',
  example: 'windlass backups import shop.bak --trust-key BASE64',
  arity: [1, 1],
  flags: {
    'trust-key': {
      type: 'string',
      value: 'KEY',
      help: 'the signing key of the controller that created the archive; see `backups show`',
    },
  },
  async run({ io, json, flags, args, openApp, call }) {
    const app = await openApp('state');
    const input = { path: args[0] ?? '', trustKey: textFlag(flags, 'trust-key') };
    const result = await app.backups.import(input, withTransferLine(io, call));
    if (json) io.json(result);
    else io.print(result.id);
    return EXIT.done;
  },
};
