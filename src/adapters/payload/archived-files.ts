// Lists and extracts the entries of a payload in this process. Symlinks are created last, after every folder, so no
// write ever passes through one.

import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { DUMP_ENTRY, fromByteString, toByteString } from '../../core/archive/archive-tree.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { normalizeArchivePath } from '../../core/archive/safe-path.ts';
import { type TarEntry, type TarLayout, TarListing, type TarListingOptions } from '../../core/archive/tar-listing.ts';
import { encodePaxHeader, encodeTarHeader, getTarPadding, TAR_END_MARKER } from '../../core/archive/tar-writer.ts';
import { ENTRY_CODES, ENTRY_LIMITS, type EntryCode, EntryValidator } from '../../core/archive/validate-entries.ts';
import { Fault } from '../../core/fault.ts';
import type { ArchivedFiles, EntryVisitor, Extraction } from '../../ports/archived-files.ts';
import { getErrnoCode } from '../files/errno.ts';
import { fsyncDirectory } from '../files/fsync-directory.ts';
import { collectBuffers } from '../process/collect-buffers.ts';
import { decodeBlob } from './tar-validation.ts';
import { compressZstd } from './zstd-stream.ts';

type ScanEntries = (visitor: EntryVisitor) => Promise<void>;
type PlaceEntry = (name: string) => string | null;

const TOO_LONG = 'its path is too long';
/**
 * The invalid entries that an extraction skips instead of failing. An existing archive may hold them, and they must not
 * keep anyone from its other files.
 */
const SKIP_REASONS: Partial<Record<EntryCode, string>> = { ENTRY_NAME_LONG: TOO_LONG, ENTRY_DEVICE: 'it is a device' };

export const archivedFiles: ArchivedFiles = {
  scan: (blob, payload, onEntry) => readPayload(blob, payload, { onEntry }),
  compress: compressZstd,
  decode: decodeBlob,
  resolvePath,
  beginExtraction: (directory, names) => new FolderExtraction(directory, names),
};

function resolvePath(path: string): string {
  try {
    return fs.realpathSync(path);
  } catch {
    return path === dirname(path) ? path : join(resolvePath(dirname(path)), basename(path));
  }
}

async function readPayload(
  blob: AsyncIterable<Uint8Array>,
  payload: PayloadRecord,
  options: TarListingOptions,
): Promise<void> {
  const listing = new TarListing(options);
  if (payload.kind === 'dump') {
    listing.write(encodePaxHeader(DUMP_ENTRY, { size: Buffer.from(String(payload.plainBytes)) }));
    listing.write(encodeTarHeader(DUMP_ENTRY, 0, '0', 0o600));
    for await (const chunk of decodeBlob(blob, payload)) listing.write(chunk);
    listing.write(Buffer.concat([getTarPadding(payload.plainBytes), TAR_END_MARKER]));
    listing.end();
    return;
  }
  const hash = createHash('sha256');
  for await (const chunk of decodeBlob(blob, payload)) {
    hash.update(chunk);
    listing.write(chunk);
    collectBuffers(chunk.length);
  }
  listing.end();
  if (hash.digest('hex') !== payload.plainDigest)
    throw new Fault('PAYLOAD_CORRUPT', 'the stored payload does not match the manifest: its digest differs');
}

/** Joins a folder and a path from the archive, in which each character stands for one byte. */
const below = (folder: string, path: string): Buffer =>
  Buffer.concat([Buffer.from(`${folder}/`), Buffer.from(path, 'latin1')]);
const toName = (path: string): string => normalizeArchivePath(toByteString(path));

const existsFault = (path: Buffer): Fault =>
  new Fault('PAYLOAD_EXISTS', `${path} already exists, and was left unchanged; choose another folder with --to`);

class FolderExtraction implements Extraction {
  readonly #directory: string;
  readonly #temp: string;
  readonly #folders = new Map<string, TarEntry>();
  readonly #symlinks = new Map<string, TarEntry>();
  /** The first name of each hard link, by its other names. */
  readonly #hardLinks = new Map<string, string>();
  readonly #skipped: { path: string; reason: string }[] = [];
  #files = 0;
  #sizeBytes = 0;

  constructor(directory: string, names: readonly string[]) {
    for (const name of names)
      if (fs.lstatSync(below(directory, name), { throwIfNoEntry: false })) throw existsFault(below(directory, name));
    fs.mkdirSync(directory, { recursive: true, mode: 0o700 });
    this.#directory = directory;
    this.#temp = fs.mkdtempSync(join(directory, '.windlass-extract-'));
  }

  addPayload(open: () => AsyncIterable<Uint8Array>, payload: PayloadRecord, place: PlaceEntry): Promise<void> {
    return this.#add((visitor) => readPayload(open(), payload, visitor), place, false);
  }

  /**
   * Adds the files of a restic snapshot. Runs of zeros become holes, because restic does not record where a file had
   * them.
   */
  addTree(scan: ScanEntries, place: PlaceEntry): Promise<void> {
    return this.#add(scan, place, true);
  }

  async #add(scan: ScanEntries, place: PlaceEntry, skipsZeros: boolean): Promise<void> {
    // tar keeps the content of a hard link only under its first name, which may not be selected for extraction. A
    // second scan then writes that content under the selected name.
    const standIns = new Map<string, string>();
    await this.#extract(scan, place, skipsZeros, (path, firstName) => {
      const first = place(firstName) ?? standIns.get(firstName);
      if (first === undefined) standIns.set(firstName, path);
      else this.#hardLinks.set(path, first);
    });
    if (standIns.size > 0)
      await this.#extract(
        scan,
        (name) => standIns.get(name) ?? null,
        skipsZeros,
        () => {
          throw new Fault('PAYLOAD_HOSTILE', 'the archive contains a hard link to another hard link');
        },
      );
  }

  async #extract(
    scan: ScanEntries,
    place: PlaceEntry,
    skipsZeros: boolean,
    onHardLink: (path: string, firstName: string) => void,
  ): Promise<void> {
    const validator = new EntryValidator(ENTRY_LIMITS);
    const current: { file: FileWriter | null } = { file: null };
    const finishFile = (): void => {
      const { file } = current;
      current.file = null;
      file?.finish();
    };
    const onEntry: EntryVisitor['onEntry'] = (entry, layout) => {
      finishFile();
      const path = place(toName(entry.path));
      if (path === null) return;
      const violation = validator.addAlone(entry);
      const reason = violation
        ? SKIP_REASONS[violation.code]
        : entry.type === 'fifo'
          ? 'it is a named pipe'
          : undefined;
      if (reason !== undefined) {
        this.#skip(path, reason);
        return;
      }
      if (violation) throw new Fault('PAYLOAD_HOSTILE', `the archive contains an unsafe entry: ${violation.summary}`);
      try {
        const target = this.#createParents(path);
        if (entry.type === 'file') current.file = new FileWriter(target, entry, layout, skipsZeros);
        else if (entry.type === 'symlink') this.#symlinks.set(path, entry);
        else if (entry.type === 'hardlink') onHardLink(path, toName(entry.linkTarget ?? ''));
        else {
          fs.mkdirSync(target, { recursive: true });
          this.#folders.set(path, entry);
        }
        if (entry.type === 'file') this.#count(entry.size);
      } catch (error) {
        if (getErrnoCode(error) !== 'ENAMETOOLONG') throw error;
        this.#skip(path, TOO_LONG);
      }
    };
    try {
      await scan({ onEntry, onContent: (bytes) => current.file?.write(bytes) });
    } finally {
      finishFile();
    }
  }

  addSecretFile(path: string, bytes: Uint8Array): void {
    fs.writeFileSync(this.#createParents(path), bytes, { flag: 'wx', mode: 0o600 });
    this.#count(bytes.length);
  }

  commit(): ReturnType<Extraction['commit']> {
    // Hard links are created before any symlink exists, so they can only lead to regular files. A hard link to a
    // symlink becomes a second symlink with the same target.
    for (const [path, first] of this.#hardLinks) {
      const symlink = this.#symlinks.get(first);
      if (symlink) this.#symlinks.set(path, symlink);
      else if (first.split('/').includes('..'))
        throw new Fault('PAYLOAD_HOSTILE', `${fromByteString(path)} ${ENTRY_CODES.ENTRY_LINK_ESCAPE}`);
      else if (fs.existsSync(below(this.#temp, first))) {
        fs.linkSync(below(this.#temp, first), below(this.#temp, path));
        this.#count(0);
      } else this.#skip(path, 'it is a hard link to an entry that was left out');
    }
    // Creating a symlink fails if the archive has another entry below it, because that entry's folder already has the
    // link's name.
    for (const [path, entry] of this.#symlinks) {
      fs.symlinkSync(Buffer.from(toByteString(entry.linkTarget ?? ''), 'latin1'), below(this.#temp, path));
      restoreMetadata(below(this.#temp, path), entry);
      this.#count(0);
    }
    for (const [path, entry] of this.#folders) restoreMetadata(below(this.#temp, path), entry);
    const names = fs.readdirSync(this.#temp, 'latin1').sort();
    for (const name of names) moveWithoutReplacing(below(this.#temp, name), below(this.#directory, name));
    fsyncDirectory(this.#directory);
    const paths = names.map((name) => join(this.#directory, fromByteString(name)));
    return { paths, files: this.#files, sizeBytes: this.#sizeBytes, skipped: this.#skipped };
  }

  close(): void {
    fs.rmSync(this.#temp, { recursive: true, force: true });
  }

  #createParents(path: string): Buffer {
    fs.mkdirSync(below(this.#temp, dirname(path)), { recursive: true, mode: 0o700 });
    return below(this.#temp, path);
  }

  #count(sizeBytes: number): void {
    this.#files += 1;
    this.#sizeBytes += sizeBytes;
  }

  #skip(path: string, reason: string): void {
    this.#skipped.push({ path: fromByteString(path).slice(0, 200), reason });
  }
}

/** Writes the stored parts of one file, and leaves its holes as holes. */
class FileWriter {
  readonly #path: Buffer;
  readonly #entry: TarEntry;
  readonly #descriptor: number;
  /** The offsets and lengths that are still to come, last first. */
  readonly #extents: [number, number][];
  readonly #skipsZeros: boolean;

  constructor(path: Buffer, entry: TarEntry, { extents }: Pick<TarLayout, 'extents'>, skipsZeros: boolean) {
    this.#skipsZeros = skipsZeros;
    this.#path = path;
    this.#entry = entry;
    this.#descriptor = fs.openSync(path, 'wx', 0o600);
    this.#extents = (extents ?? [[0, entry.size]])
      .map(([offset, length]): [number, number] => [offset, length])
      .reverse();
  }

  write(bytes: Buffer): void {
    const isHole = this.#skipsZeros && bytes[0] === 0 && bytes.subarray(1).equals(bytes.subarray(0, -1));
    for (let position = 0; position < bytes.length;) {
      const [offset, length] = this.#extents.pop()!;
      const wanted = Math.min(length, bytes.length - position);
      const written = isHole ? wanted : fs.writeSync(this.#descriptor, bytes, position, wanted, offset);
      position += written;
      if (written < length) this.#extents.push([offset + written, length - written]);
    }
  }

  finish(): void {
    try {
      fs.ftruncateSync(this.#descriptor, this.#entry.size);
    } finally {
      fs.closeSync(this.#descriptor);
    }
    restoreMetadata(this.#path, this.#entry);
  }
}

/** Setuid and setgid bits are dropped, because a container's program must not gain rights on the host. */
function restoreMetadata(path: Buffer, { type, uid, gid, mode, mtime }: TarEntry): void {
  try {
    if (process.getuid?.() === 0) fs.lchownSync(path, uid, gid);
    if (type !== 'symlink') fs.chmodSync(path, type === 'directory' ? (mode & 0o1777) | 0o700 : mode & 0o777);
    const time = new Date(Number(mtime) * 1000);
    if (!Number.isNaN(time.getTime())) fs.lutimesSync(path, time, time);
  } catch (error) {
    // The content matters, and some file systems, such as FAT, have no owners or modes.
    if (!['EPERM', 'EINVAL', 'ENOTSUP'].includes(getErrnoCode(error) ?? '')) throw error;
  }
}

/** A rename replaces its target, so the name is first claimed with a call that fails if it is taken. */
function moveWithoutReplacing(from: Buffer, to: Buffer): void {
  try {
    if (fs.lstatSync(from).isDirectory()) fs.mkdirSync(to, 0o700);
    else fs.closeSync(fs.openSync(to, 'wx', 0o600));
  } catch (error) {
    throw getErrnoCode(error) === 'EEXIST' ? existsFault(to) : error;
  }
  fs.renameSync(from, to);
}
