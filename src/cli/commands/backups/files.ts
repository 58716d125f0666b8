// `windlass backups ls|extract`: list the files in an archive, and get some of them back.

import type { ArchivedFile } from '../../../app/backups/files.ts';
import { toSafeLine } from '../../../core/escape-text.ts';
import { plural } from '../../../core/plural.ts';
import { formatSize } from '../../../core/size.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { STORE_FLAG } from './backups.ts';

export const listFiles: Command = {
  path: ['backups', 'ls'],
  summary: 'list the files in an archive',
  details:
    "Lists everything at and below PATH, with its mode, owner, size and time in UTC. A path starts with a volume's key, or with a folder's path in the repository or on the host.",
  usage: 'ID [PATH]',
  example: 'windlass backups ls 4be1c2d0c7f1 data/uploads',
  arity: [1, 2],
  flags: { store: STORE_FLAG },
  async run({ io, json, flags, args: [id = '', path = ''], openApp, call }) {
    const files: ArchivedFile[] = [];
    const onItem = (file: ArchivedFile): void => (json ? void files.push(file) : io.print(formatFile(file)));
    await (await openApp('state')).backups.listFiles(
      { store: textFlag(flags, 'store'), id, path },
      { ...call, onItem },
    );
    if (json) io.json(files);
    return EXIT.done;
  },
};

function formatFile({ path, type, sizeBytes, mode, uid, gid, modifiedAtMs, linkTarget }: ArchivedFile): string {
  const time = modifiedAtMs === null ? null : new Date(modifiedAtMs).toJSON();
  return [
    (mode ?? type).padEnd(6),
    (uid === null ? '-' : `${uid}:${gid}`).padEnd(11),
    (type === 'file' ? formatSize(sizeBytes ?? 0) : '-').padStart(9),
    (time?.slice(0, 16).replace('T', ' ') ?? '-').padEnd(16),
    toSafeLine(`${path}${type === 'directory' ? '/' : ''}${linkTarget === null ? '' : ` -> ${linkTarget}`}`),
  ].join('  ');
}

export const extractFiles: Command = {
  path: ['backups', 'extract'],
  summary: 'copy a file or folder out of an archive',
  details:
    'Puts PATH, as `backups ls` shows it, into DIR under its own name. It replaces nothing, and refuses a folder that holds live data. Exits with 1 if it had to leave something out.',
  usage: 'ID PATH',
  example: 'windlass backups extract 4be1c2d0c7f1 data/uploads/logo.png --to /tmp/rescued',
  arity: [2, 2],
  flags: {
    to: { type: 'string', value: 'DIR', help: 'the folder to copy into, which is created if necessary' },
    store: STORE_FLAG,
  },
  async run({ io, json, flags, args: [id = '', path = ''], openApp, call }) {
    const to = textFlag(flags, 'to');
    if (!to) throw new UsageError('specify the folder to copy into with --to DIR');
    const result = await (await openApp('state')).backups.extract(
      { store: textFlag(flags, 'store'), id, path, to },
      call,
    );
    if (json) io.json(result);
    else for (const created of result.paths) io.print(toSafeLine(created));
    for (const skipped of result.skipped) io.log(`left out ${toSafeLine(skipped.path)}: ${skipped.reason}`);
    io.log(`extracted ${plural(result.files, 'file')}, ${formatSize(result.sizeBytes)}`);
    return result.skipped.length === 0 ? EXIT.done : EXIT.failed;
  },
};
