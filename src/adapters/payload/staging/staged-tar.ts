// Copies a folder as a tar while its services run, and later replaces the entries that have changed. GNU tar writes
// every header, so the result is the same stream that it would have written from the stopped folder.

import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import { decodeName } from '../../../core/archive/tar-header.ts';
import { type TarLayout, TarListing } from '../../../core/archive/tar-listing.ts';
import { Fault } from '../../../core/fault.ts';
import { openTreeReader } from '../../files/tree-reader.ts';
import { cleanEnvironment, type Programs } from '../../process/run.ts';
import { buildTarCreateArguments, readTar, TAR_ENVIRONMENT } from '../tar-command.ts';
import { patchFile, type Range } from './patch-file.ts';
import { getVersion, type Scan, type ScannedEntry, scanTree, toHostPath } from './scan-tree.ts';
import { padToBlock, type Spool, type SpooledEntry } from './spool.ts';
import { awaitWriteBarrier } from './write-barrier.ts';

/** Comparing a smaller file would save less time than the tar process for its header takes. */
const MIN_PATCHED_BYTES = 8 * 1024 * 1024;
const READ_BYTES = 1024 * 1024;
/** Tar ends with two empty blocks, and pads its output to a multiple of this size. */
const RECORD_BYTES = 10_240;

export interface StagedTarOptions {
  readonly programs: Programs;
  readonly root: string;
  readonly exclude: readonly string[];
  readonly displayName: string;
  readonly stallMs: number;
  readonly onStall?: ((message: string) => void) | undefined;
}

const toKey = (name: string): string => (/^[ -~]*$/.test(name) ? name : decodeName(Buffer.from(name, 'latin1')));

/** Whether the header describes the scanned file, and not another one that had its name for a moment. */
function describes(spooled: SpooledEntry | undefined, { isFile, size, mtimeNs }: ScannedEntry): boolean {
  if (!spooled || (spooled.type === 'file' && (!isFile || spooled.size !== size))) return false;
  const [seconds = '', fraction = ''] = spooled.mtime.split('.');
  return BigInt(seconds + fraction.padEnd(9, '0')) === mtimeNs;
}

export class StagedTar {
  /**
   * What tar cannot archive, such as sockets. Each pass rebuilds the list: these entries are never in the spool, so tar
   * is always asked for them again.
   */
  notCaptured: string[] = [];
  readonly #options: StagedTarOptions;
  readonly #spool: Spool;
  #before: Scan;
  #copied = new Map<string, SpooledEntry>();
  /** The parts of the final tar, in order. A number stands for that many zero bytes. */
  #parts: readonly (Range | number)[] | null = null;

  /** `before` is a scan of the folder, which must be made before `copy` is called. The caller closes the spool. */
  constructor(spool: Spool, before: Scan, options: StagedTarOptions) {
    this.#spool = spool;
    this.#before = before;
    this.#options = options;
  }

  /**
   * Copies the whole folder into the spool while its services run. Every write to the folder is either part of this
   * copy, or gives its file a ctime that differs from the earlier scan.
   */
  async copy(signal: AbortSignal, onBytes?: (bytes: number) => void): Promise<void> {
    await awaitWriteBarrier(this.#options, this.#before.newestChangeMs, signal);
    this.#copied = await this.#spool.appendTar(this.#runTar(null, true, signal), { isLive: true, onBytes });
    this.#assemble(this.#before.entries, (key) => this.#copied.get(key));
  }

  /**
   * Copies the changed entries again while the services still run. As with `copy`, a write that it misses changes a
   * ctime, so the next scan finds it.
   */
  async refresh(signal: AbortSignal): Promise<void> {
    const scan = await scanTree(this.#options.root, this.#options.exclude, signal);
    await awaitWriteBarrier(this.#options, scan.newestChangeMs, signal);
    const names = [...this.#listChanged(scan.entries)].map(({ name }) => name);
    for (const name of names) this.#copied.delete(toKey(name));
    for (const [key, spooled] of await this.#recopy(names, true, signal)) this.#copied.set(key, spooled);
    this.#before = scan;
    this.#assemble(scan.entries, (key) => this.#copied.get(key));
  }

  /**
   * The last pass, made once the services are quiesced: it reads what has changed since the previous scan. Throws
   * PAYLOAD_CHANGED if something still writes to the folder.
   */
  async update(signal: AbortSignal): Promise<void> {
    const { root, exclude } = this.#options;
    const { entries } = await scanTree(root, exclude, signal);
    const changed = this.#listChanged(entries);
    const patched = new Map<string, readonly (Range | number)[]>();
    for (const entry of changed) {
      const previous = this.#copied.get(toKey(entry.name));
      if (entry.isFile && entry.linkGroup === null && previous?.type === 'file')
        if (Math.min(entry.size, previous.size) >= MIN_PATCHED_BYTES)
          patched.set(entry.name, await this.#patch(entry, previous, signal));
    }
    const names = [...changed].map(({ name }) => name).filter((name) => !patched.has(name));
    const recopied = await this.#recopy(names, false, signal);
    await assertUnchanged(root, entries, changed);
    const takeSpooled = (key: string, entry: ScannedEntry): SpooledEntry | undefined => {
      const spooled = (changed.has(entry) ? recopied : this.#copied).get(key);
      recopied.delete(key);
      return spooled;
    };
    this.#assemble(entries, takeSpooled, patched);
    if (recopied.size > 0) throw new Fault('PAYLOAD_FAILED', 'tar listed a file under an unexpected name');
    this.#copied.clear();
  }

  async #recopy(names: readonly string[], isLive: boolean, signal: AbortSignal): Promise<Map<string, SpooledEntry>> {
    this.notCaptured = [];
    return names.length === 0 ? new Map() : this.#spool.appendTar(this.#runTar(names, isLive, signal), { isLive });
  }

  #assemble(
    entries: Scan['entries'],
    findSpooled: (key: string, entry: ScannedEntry) => SpooledEntry | undefined,
    patched?: ReadonlyMap<string, readonly (Range | number)[]>,
  ): void {
    const parts: (Range | number)[] = [];
    for (const entry of entries.values()) {
      // In a folder that holds still, tar omits an entry without an error only if it is a socket or is excluded.
      const spooled = findSpooled(toKey(entry.name), entry);
      for (const part of patched?.get(entry.name) ?? (spooled ? [[spooled.start, spooled.end] as const] : [])) {
        const last = parts.at(-1);
        if (typeof part === 'object' && typeof last === 'object' && last[1] === part[0])
          parts[parts.length - 1] = [last[0], part[1]];
        else parts.push(part);
      }
    }
    const sizeBytes = sumParts(parts);
    this.#parts = [...parts, Math.ceil((sizeBytes + 1024) / RECORD_BYTES) * RECORD_BYTES - sizeBytes];
  }

  get sizeBytes(): number {
    return this.#parts ? sumParts(this.#parts) : this.#before.tarBytes;
  }

  async *read(signal: AbortSignal): AsyncGenerator<Buffer> {
    if (!this.#parts) throw new Error('a staged tar was read before it was copied');
    for (const part of this.#parts) {
      if (typeof part === 'number') yield Buffer.alloc(part);
      else
        for (let position = part[0]; position < part[1]; position += READ_BYTES) {
          signal.throwIfAborted();
          const buffer = Buffer.allocUnsafe(Math.min(READ_BYTES, part[1] - position));
          await this.#spool.read(buffer, position);
          yield buffer;
        }
    }
  }

  /** Returns the entries whose copy in the spool is missing or out of date, in the order of the scan. */
  #listChanged(entries: Scan['entries']): ReadonlySet<ScannedEntry> {
    // Tar stores the content of hard links under the first name, so they are reused or read again together.
    const firstLinks = new Map<bigint, string>();
    const changedGroups = new Set<bigint | null>();
    const changed = new Set<ScannedEntry>();
    for (const entry of entries.values()) {
      const { name, linkGroup, version } = entry;
      const key = toKey(name);
      const copied = this.#copied.get(key);
      const firstLink = linkGroup === null ? undefined : firstLinks.get(linkGroup);
      if (linkGroup !== null && firstLink === undefined) firstLinks.set(linkGroup, key);
      const copiedLink = copied?.type === 'hardlink' ? copied.linkTarget : undefined;
      if (this.#before.entries.get(name)?.version === version && describes(copied, entry) && copiedLink === firstLink)
        continue;
      changed.add(entry);
      if (linkGroup !== null) changedGroups.add(linkGroup);
    }
    return new Set(entries.values().filter((entry) => changed.has(entry) || changedGroups.has(entry.linkGroup)));
  }

  async #patch(entry: ScannedEntry, previous: SpooledEntry, signal: AbortSignal): Promise<readonly (Range | number)[]> {
    const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
    const file = await open(toHostPath(this.#options.root, entry.name), flags);
    try {
      if (getVersion(await file.stat({ bigint: true })) !== entry.version) throw createChangedFault(entry.name);
      const { header, layout } = await this.#readHeader(entry.name, signal);
      const start = await this.#spool.append([header]);
      const content = await patchFile(this.#spool, file, previous, layout.extents ?? [[0, layout.storedBytes]], signal);
      return [[start, start + header.length], ...content, padToBlock(layout.storedBytes) - layout.storedBytes];
    } finally {
      await file.close();
    }
  }

  /** Stops tar as soon as it has written the headers of the file, which include its attributes and holes. */
  async #readHeader(name: string, signal: AbortSignal): Promise<{ header: Buffer; layout: TarLayout }> {
    const layouts: TarLayout[] = [];
    const listing = new TarListing({ onEntry: (_, layout) => void layouts.push(layout) });
    const chunks: Buffer[] = [];
    const child = await this.#spawnTar([name], signal);
    child.stdin.end();
    // Closing the pipe ends tar sooner than a signal that is followed by a wait.
    for await (const chunk of child.stdout as AsyncIterable<Buffer>) {
      chunks.push(chunk);
      listing.write(chunk);
      if (layouts.length > 0) break;
    }
    await child.exited;
    const [layout] = layouts;
    if (!layout || /^tar: \.\//m.test(child.stderr()))
      throw new Fault('PAYLOAD_FAILED', `cannot read the metadata of ${toKey(name)}: ${child.stderr()}`);
    return { header: Buffer.concat(chunks).subarray(0, layout.contentOffset), layout };
  }

  /** Archives the whole folder, or else exactly the named entries. With `isLive`, they may change meanwhile. */
  async *#runTar(names: readonly string[] | null, isLive: boolean, signal: AbortSignal): AsyncGenerator<Buffer> {
    const { displayName, stallMs, onStall } = this.#options;
    yield* readTar(await this.#spawnTar(names, signal), {
      signal,
      displayName,
      stallMs,
      onStall,
      allowChanging: isLive,
      // tar's reports of changed files are ignored, because the next scan of the folder finds every changed file.
      onChanged: () => {},
      onNotCaptured: (message) => void this.notCaptured.push(message),
    });
  }

  async #spawnTar(names: readonly string[] | null, signal: AbortSignal) {
    const { programs, root, exclude } = this.#options;
    const whole = buildTarCreateArguments(root, exclude);
    const listed = [...whole.slice(0, -1), '--no-recursion', '--null', '--no-unquote', '--files-from=-'];
    const env = cleanEnvironment(TAR_ENVIRONMENT);
    const args = names ? listed : whole;
    const child = await programs.spawnStream({ program: 'tar', args, cwd: '/', env, signal });
    if (names) child.stdin.write(Buffer.from(`${names.join('\0')}\0`, 'latin1'));
    return child;
  }
}

const sumParts = (parts: readonly (Range | number)[]): number =>
  parts.reduce<number>((sum, part) => sum + (typeof part === 'number' ? part : part[1] - part[0]), 0);

const createChangedFault = (name: string): Fault =>
  new Fault('PAYLOAD_CHANGED', `${toKey(name)} changed although the services are quiesced`);

/**
 * Throws PAYLOAD_CHANGED if an entry in `changed` differs from its scan. Its parent directories are checked too,
 * because replacing one with a symlink would redirect a read by path.
 */
async function assertUnchanged(
  root: string,
  entries: Scan['entries'],
  changed: ReadonlySet<ScannedEntry>,
): Promise<void> {
  const tree = await openTreeReader(root);
  const checked = new Set<string>();
  for (const entry of changed)
    for (
      let name = entry.name;
      name !== '' && !checked.has(name);
      name = name.slice(0, Math.max(0, name.lastIndexOf('/')))
    ) {
      checked.add(name);
      const version = getVersion(await tree.lstat(toHostPath(root, name)));
      if (version !== entries.get(name)?.version) throw createChangedFault(name);
    }
}
