// Covers what isomorphic-git lacks for an `objects` directory: alternates, and a size limit on loose objects.
import fs from 'node:fs';
import { join, resolve } from 'node:path';
import { constants, inflateSync } from 'node:zlib';
import { isAbsent } from '../../files/errno.ts';
import { createDamagedObjectFault, createOversizedObjectFault, type UnverifiedObject } from './object-reader.ts';
import { openRegular, readRegular } from './regular-file.ts';

const MAX_DIRECTORIES = 16;
const MAX_ALTERNATES_BYTES = 1024 * 1024;
/** This much of a compressed loose object contains its `TYPE SIZE` header. */
const HEADER_PROBE_BYTES = 1_024;

/** Yields the repository's own object directory and then its alternates, which are read only if needed. */
export function* listObjectDirectories(gitDir: string): Generator<string> {
  const directories = new Set([resolve(gitDir, 'objects')]);
  for (const directory of directories) {
    yield directory;
    const alternates = join(directory, 'info', 'alternates');
    if (!fs.existsSync(alternates)) continue;
    for (const line of readRegular(alternates, MAX_ALTERNATES_BYTES).toString('utf8').split('\n'))
      if (line !== '' && !line.startsWith('#') && directories.size < MAX_DIRECTORIES)
        directories.add(resolve(directory, line));
  }
}

/** Lists the names of files and links. A missing directory is empty, but an unreadable one is an error. */
export function listDirectory(directory: string): readonly string[] {
  try {
    const entries = fs.readdirSync(directory, { withFileTypes: true });
    return entries.filter((entry) => entry.isFile() || entry.isSymbolicLink()).map(({ name }) => name);
  } catch (error) {
    if (isAbsent(error)) return [];
    throw error;
  }
}

export function findLooseByPrefix(objectsDir: string, prefix: string): readonly string[] {
  const fanOut = prefix.slice(0, 2);
  return listDirectory(join(objectsDir, fanOut))
    .map((name) => fanOut + name)
    .filter((oid) => oid.length === 40 && oid.startsWith(prefix));
}

/** Returns null if there is no such loose object. An oversized one is rejected before it is decompressed. */
export function readLooseObject(objectsDir: string, oid: string, maxBytes: number): UnverifiedObject | null {
  const path = join(objectsDir, oid.slice(0, 2), oid.slice(2));
  try {
    const [header, type = '', size] = /^([a-z]+) (0|[1-9]\d*)\0/.exec(readHeader(path)) ?? [];
    if (header === undefined) throw createDamagedObjectFault(oid);
    const sizeBytes = Number(size);
    if (sizeBytes > maxBytes) throw createOversizedObjectFault(oid, sizeBytes, maxBytes);
    const compressed = readRegular(path, 2 * sizeBytes + HEADER_PROBE_BYTES);
    const bytes = inflateSync(compressed, { maxOutputLength: header.length + sizeBytes }).subarray(header.length);
    if (bytes.length !== sizeBytes) throw createDamagedObjectFault(oid);
    return { type, bytes: new Uint8Array(bytes) };
  } catch (error) {
    if (isAbsent(error)) return null;
    throw error;
  }
}

function readHeader(path: string): string {
  const descriptor = openRegular(path);
  try {
    const probe = Buffer.alloc(HEADER_PROBE_BYTES);
    const length = fs.readSync(descriptor, probe);
    return inflateSync(probe.subarray(0, length), { finishFlush: constants.Z_SYNC_FLUSH }).toString('latin1', 0, 64);
  } finally {
    fs.closeSync(descriptor);
  }
}
