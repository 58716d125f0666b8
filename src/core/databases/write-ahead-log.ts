// Keeps the archive of PostgreSQL's write-ahead log usable. A segment is archived under its position in the log. A replay
// starts the log again, and restored files rewind it, so the server would meet names that its archive already has.

import {
  mapField,
  mapItems,
  mapSection,
  parseRawJson,
  type RawValue,
  rawString,
  stringifyRawJson,
  toJs,
} from '../render/raw-json.ts';
import { type Database, RECIPES } from './recipes.ts';

const FIRST_SECOND = Date.UTC(2025, 0, 1) / 1_000;

/**
 * Returns a segment name later than any that an earlier server of the database has written, without asking the archive.
 * The middle part of a name normally grows by one for each 4 GiB of log. Here it is the seconds since 2025, and no
 * server writes 4 GiB a second.
 */
export function nameNextSegment(nowMs: number): string {
  const number = Math.max(1, Math.floor(nowMs / 1_000) - FIRST_SECOND);
  return `00000001${number.toString(16).toUpperCase().padStart(8, '0')}00000001`;
}

const FIND_DIRECTORY = `directory=\${1:-\${PGDATA:-/var/lib/postgresql/data}}`;

/**
 * Prints the owner of a stopped server's files if it archives its log. The argument is the data directory, or empty for the
 * image's. `postmaster.opts` has the arguments of the last start. Settings that were mounted from elsewhere cannot be read
 * here, so such a server counts as one that archives. A standby must keep the position of its primary.
 */
export const FIND_ARCHIVING_OWNER = `${FIND_DIRECTORY}
[ -s "$directory/global/pg_control" ] || exit 0
cd "$directory"
for file in standby.signal recovery.signal recovery.conf backup_label; do [ ! -e $file ] || exit 0; done
grep -qsiE 'archive[_-](command|library)|config[_-]file' postmaster.opts ||
  grep -qsiE "^[[:space:]]*(archive_(command|library)[[:space:]=]+('[^']|[^'=[:space:]])|include[a-z_]*[[:space:]=]+'/)" *.conf */*.conf ||
  [ ! -s postgresql.conf ] || exit 0
stat -c %u:%g .`;

/**
 * Moves a stopped server's log on to the segment in the second argument. It runs as the owner that FIND_ARCHIVING_OWNER
 * prints. Without --force, pg_resetwal refuses files that need crash recovery, so a server in single-user mode recovers
 * them.
 */
export const ADVANCE_LOG = `${FIND_DIRECTORY}
command -v pg_resetwal >/dev/null || { echo 'the image has no pg_resetwal' >&2; exit 127; }
pg_resetwal -l "$2" "$directory" 2>/dev/null || {
  postgres --single -D "$directory" -c archive_mode=off -c log_min_messages=fatal template1 </dev/null >/dev/null
  pg_resetwal -l "$2" "$directory"
}`;

/** An argument such as `-c`, or the program's own name, means that the image passes the command to the server. */
const isServerCommand = ([first = '']: readonly string[]): boolean => /^(?:(?:.*\/)?postgres$|-)/.test(first);

/**
 * Turns archiving off in the Compose project of a server that is started to receive a dump. That server could reach the
 * live server's log archive through a shared mount or the network. Returns null if no command can turn archiving on.
 */
export function withoutLogArchiving(text: string, databases: readonly Database[]): string | null {
  const servers = databases.flatMap(({ kind, service }) => (RECIPES[kind].mayArchiveLog ? service : []));
  const turnOff = (args: RawValue): RawValue =>
    mapItems(args, (arg) => rawString(String(toJs(arg)).replace(/(?<=archive[_-]mode=)(?:"\w+"|'\w+'|\w+)/gi, 'off')));
  const override = (command: RawValue): RawValue =>
    command.kind === 'array' && isServerCommand(command.items.map((arg) => String(toJs(arg))))
      ? { kind: 'array', items: [...command.items, rawString('-c'), rawString('archive_mode=off')] }
      : turnOff(command);
  if (!/archive[_-]mode|config[_-]file/i.test(text)) return null;
  const project = mapSection(parseRawJson(text), 'services', (service, name) =>
    mapField(mapField(service, 'entrypoint', turnOff), 'command', servers.includes(name) ? override : turnOff),
  );
  return stringifyRawJson(project);
}

export interface SettingsFile {
  /** Relative to the data directory. */
  readonly path: string;
  readonly base64: string;
}

/** The file of `ALTER SYSTEM`, without any setting. */
export const EMPTY_AUTO_SETTINGS: SettingsFile = { path: 'postgresql.auto.conf', base64: '' };

/** Adds a last line to the settings file that the server reads last. Returns null if no file turns archiving on. */
export function withoutArchiveSettings(files: readonly SettingsFile[]): readonly SettingsFile[] | null {
  const { path } = EMPTY_AUTO_SETTINGS;
  const decode = ({ base64 }: SettingsFile): string => Buffer.from(base64, 'base64').toString('latin1');
  if (!files.some((file) => /^\s*(?:archive_mode|include\w*[\s=]+'\/)/im.test(decode(file)))) return null;
  const text = `${files
    .filter((file) => file.path === path)
    .map(decode)
    .join('')}\narchive_mode = off\n`;
  return [
    ...files.filter((file) => file.path !== path),
    { path, base64: Buffer.from(text, 'latin1').toString('base64') },
  ];
}
