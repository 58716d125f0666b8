// Copies the settings, secrets and certificates that a live server mounts, for a second server that mounts nothing of
// the live one. Even a read-only mount could hold the live server's socket, through which a replay would empty it.
//
// Copying also works for the secrets of a Swarm task, which no other container can mount.
import { posix } from 'node:path';
import { Writable } from 'node:stream';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { JobFile } from '../../ports/job-runner.ts';
import type { DatabaseServer } from './server.ts';

const TIMEOUT_MS = 2 * 60_000;
const MAX_ANSWER_BYTES = 128 * 1024 * 1024;
/** The longest file name and folder path that fit into a tar header. */
const [MAX_NAME_BYTES, MAX_FOLDER_BYTES] = [100, 155];

export const isKernelPath = (path: string): boolean => ['/dev', '/proc', '/sys'].some((root) => isWithin(path, root));

// The arguments are the data directory, whose content is left out, and the mount points. Each entry is a line of `MODE
// UID GID CONTENT PATH`, where the content is base64, or a dash for a folder. A folder of media or old dumps has
// nothing that the server needs, so each mount gets 200 entries and 32 MiB, and a file must be smaller than 16 MiB. The
// engine writes /etc/hostname at each start, so a newer file of the server's user is a log or a lock.
const SCRIPT = String.raw`
data=$1
shift
server=$(stat -Lc %u "$data") || exit
copy_file() {
  [ -r "$1" ] && facts=$(stat -Lc '%a %u %g %s' "$1") || return 0
  set -- "$1" "$2" $facts
  [ "$6" -lt 16777216 ] && [ "$6" -le "$bytes" ] || return 0
  case $1 in
    *.conf | *.cnf | *.pem | *.crt | *.key) ;;
    *) if [ "$2" != 0 ] && [ "$4" = "$server" ] && [ "$1" -nt /etc/hostname ]; then return; fi ;;
  esac
  bytes=$((bytes - $6))
  printf '%s %s %s ' "$3" "$4" "$5"
  [ "$6" = 0 ] || base64 -w 0 <"$1"
  printf ' %s\n' "$1"
}
take() { [ "$entries" -gt 0 ] && entries=$((entries - 1)); }
copy_folder() {
  facts=$(stat -Lc '%a %u %g' "$1") || return 0
  printf '%s - %s\n' "$facts" "$1"
  if [ "$1" -ef "$data" ] || [ "$2" -ge 5 ]; then return; fi
  for entry in "$1"/* "$1"/.[!.]*; do
    if [ -f "$entry" ]; then take || break; copy_file "$entry" 1; fi
  done
  for entry in "$1"/* "$1"/.[!.]*; do
    if [ -d "$entry" ]; then take || break; copy_folder "$entry" $(($2 + 1)); fi
  done
}
for target; do
  entries=200 bytes=33554432
  if [ -d "$target" ]; then copy_folder "$target" 0; elif [ -f "$target" ]; then copy_file "$target" 0; fi
done
printf .
`;

/** Returns the mounted files and folders, each folder before its entries. The data directory is included, but empty. */
export async function copyMounts(
  { deps, containerId }: DatabaseServer,
  dataDirectory: string,
  mountPoints: readonly string[],
  signal: AbortSignal,
): Promise<readonly JobFile[]> {
  const targets = [...new Set([...mountPoints, dataDirectory])].filter((path) => !isKernelPath(path)).sort();
  const chunks: Buffer[] = [];
  let sizeBytes = 0;
  const stdout = new Writable({
    write(chunk: Buffer, _, done) {
      sizeBytes += chunk.length;
      if (sizeBytes <= MAX_ANSWER_BYTES) chunks.push(chunk);
      done();
    },
  });
  await deps.engine.exec(containerId, {
    command: ['sh', '-c', SCRIPT, 'windlass', dataDirectory, ...targets],
    stdout,
    leavesNoOrphans: true,
    signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]),
    onLine() {},
  });
  signal.throwIfAborted();
  const lines = Buffer.concat(chunks).toString().split('\n');
  if (lines.pop() !== '.') throw new Fault('ENGINE_REFUSED', 'the files that its server mounts cannot be copied');
  const files = new Map(lines.flatMap(parseEntry).map((file) => [file.path, file]));
  return [...files.values()];
}

function parseEntry(line: string): readonly JobFile[] {
  const [, mode = '', uid, gid, content = '', path] = /^([0-7]+) (\d+) (\d+) (\S*) (\/.+)$/.exec(line) ?? [];
  if (!path || Buffer.byteLength(posix.basename(path)) > MAX_NAME_BYTES) return [];
  if (Buffer.byteLength(posix.dirname(path)) > MAX_FOLDER_BYTES) return [];
  const owner = { mode: Number.parseInt(mode, 8), uid: Number(uid), gid: Number(gid) };
  return [{ path, ...owner, content: content === '-' ? null : Buffer.from(content, 'base64') }];
}
