// Loads the largest files of the built program with a cache of their compiled code. scripts/build/chunk-scripts.mjs
// generates the calls.
//
// V8 compiles a function at its first call. Node.js fills its own cache before a file runs, so that cache lacks almost
// all functions, and each command compiles them again. This cache is filled a second time, at the end of a command.
import { closeSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { getCompileCacheDir } from 'node:module';
import { basename, join } from 'node:path';
import { cachedDataVersionTag } from 'node:v8';
import { Script } from 'node:vm';
import { crc32 } from 'node:zlib';

/**
 * The commands that have a cache of their own functions. Every cached function takes time to load, so no cache collects
 * those of all commands. The others use that of the first, because most of them start with the same work.
 */
const TRAINING_COMMANDS = ['plan', 'backup', 'request', 'approve'] as const;

/**
 * A cache file starts with a checksum of the source and the rest of the file, because V8 can crash on code that does
 * not fit the source. One byte for `isTrained` follows, and then the code.
 */
const CHECKSUM_BYTES = 4;

interface CachedCode {
  readonly code: Buffer;
  /** Whether the code includes the functions that the training command called. */
  readonly isTrained: boolean;
}

/** Evaluates a script and returns its value. A missing, damaged or unwritable cache only makes that slower. */
export function runCachedScript(filename: string): unknown {
  const source = readFileSync(filename);
  const folder = getCompileCacheDir();
  if (folder === undefined) return new Script(source.toString(), { filename }).runInThisContext();
  const command = TRAINING_COMMANDS.find((name) => name === process.argv[2]);
  const stem = `${basename(filename)}.${command ?? TRAINING_COMMANDS[0]}`;
  // The tag changes with V8's flags, which the controller sets after it has started.
  const getPath = (): string => join(folder, `${stem}.${cachedDataVersionTag()}`);
  const sourceChecksum = crc32(source);
  const found = readCache(getPath(), sourceChecksum);
  const script = new Script(source.toString(), { filename, ...(found && { cachedData: found.code }) });
  const accepted = script.cachedDataRejected ? null : found;
  const save = (isTrained: boolean): void =>
    writeCache(getPath(), sourceChecksum, () => ({ code: script.createCachedData(), isTrained }));
  if (!accepted) save(false);
  if (!accepted?.isTrained && command !== undefined)
    process.once('exit', (exitCode) => {
      // A command that failed may have ended before it reached most functions.
      if (exitCode === 0) save(true);
    });
  return script.runInThisContext();
}

function readCache(path: string, sourceChecksum: number): CachedCode | null {
  try {
    const file = readFileSync(path);
    const body = file.subarray(CHECKSUM_BYTES);
    if (file.readUInt32LE() !== crc32(body, sourceChecksum)) return null;
    return { code: body.subarray(1), isTrained: body[0] === 1 };
  } catch {
    return null;
  }
}

function writeCache(path: string, sourceChecksum: number, serialize: () => CachedCode): void {
  const temporary = `${path}.${process.pid}`;
  try {
    // The file is opened first, so that a read-only folder does not cost the time to serialize the code.
    const descriptor = openSync(temporary, 'w', 0o600);
    try {
      const { code, isTrained } = serialize();
      const file = Buffer.concat([Buffer.alloc(CHECKSUM_BYTES), Buffer.of(Number(isTrained)), code]);
      file.writeUInt32LE(crc32(file.subarray(CHECKSUM_BYTES), sourceChecksum));
      writeFileSync(descriptor, file);
      renameSync(temporary, path);
    } finally {
      closeSync(descriptor);
      rmSync(temporary, { force: true });
    }
  } catch {
    // The next command compiles the code again.
  }
}
