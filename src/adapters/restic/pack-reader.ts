// Turns restic's many small reads of a remote pack into a few large ones. `restic dump` and `restic copy` ask for each
// file singly, and each such request costs a round trip and, in an encrypted store, at least 64 KiB.
import { ignoreCodes } from '../../core/fault.ts';
import type { RepositoryFiles } from '../../ports/trees.ts';

/** A pack is downloaded in sections, so that a few files do not cost all of its 16 MiB. */
const SECTION_BYTES = 4 * 1024 * 1024;
const MAX_HELD_BYTES = 64 * 1024 * 1024;
/** A larger read is worth a request of its own. */
const SMALL_READ_BYTES = 512 * 1024;
/** The first small read of a section is passed on, because it may be the only one, as for the header of a pack. */
const FIRST_SINGLE_READS = 1;
/**
 * A section that was dropped from memory is downloaded again only after single reads have cost about as much. Otherwise
 * a snapshot that is scattered over many packs could cost a section for each file.
 */
const SINGLE_READ_COST_BYTES = 64 * 1024;

interface Section {
  /** How many more small reads are passed on before the section is downloaded. */
  singleReads: number;
  /** Resolves to null if the pack is missing or the section is damaged. */
  download: Promise<Uint8Array | null> | null;
}

/** The result holds data in memory, so use it for one operation only. */
export function withPackReader(files: RepositoryFiles): RepositoryFiles {
  if (files.remote === undefined) return files;
  const packs = new Map<string, Section[]>();
  /** The sizes of the downloaded sections, with the least recently used first. */
  const held = new Map<Section, number>();
  let heldBytes = 0;

  function getSection(path: string, offset: number): Section {
    const sections = packs.get(path) ?? [];
    packs.set(path, sections);
    const index = Math.floor(offset / SECTION_BYTES);
    sections[index] ??= { singleReads: FIRST_SINGLE_READS, download: null };
    return sections[index];
  }

  function hold(section: Section, sizeBytes: number): void {
    if (!held.delete(section)) heldBytes += sizeBytes;
    held.set(section, sizeBytes);
    for (const [oldest, oldestBytes] of held) {
      if (heldBytes <= MAX_HELD_BYTES) return;
      held.delete(oldest);
      heldBytes -= oldestBytes;
      oldest.download = null;
      oldest.singleReads = Math.ceil(oldestBytes / SINGLE_READ_COST_BYTES);
    }
  }

  const read: RepositoryFiles['read'] = async (path, fromByte, maxBytes, into) => {
    if (!path.startsWith('data/') || maxBytes > SECTION_BYTES) return await files.read(path, fromByte, maxBytes, into);
    const section = getSection(path, fromByte);
    const offset = fromByte % SECTION_BYTES;
    if (section.download === null && maxBytes <= SMALL_READ_BYTES && section.singleReads-- <= 0)
      section.download = files.read(path, fromByte - offset, SECTION_BYTES).catch(ignoreCodes('ARCHIVE_DAMAGED'));
    const bytes = await section.download;
    // Damage elsewhere in the section must not fail a read of intact data.
    if (bytes === null) return await files.read(path, fromByte, maxBytes, into);
    hold(section, bytes.length);
    const head = bytes.subarray(offset, offset + maxBytes);
    if (head.length === maxBytes || bytes.length < SECTION_BYTES) return head;
    const tail = await read(path, fromByte + head.length, maxBytes - head.length);
    return tail && Buffer.concat([head, tail]);
  };

  return {
    ...files,
    read,
    write: (path, bytes) => files.write(path, bytes).finally(() => packs.delete(path)),
    remove: (path) => files.remove(path).finally(() => packs.delete(path)),
  };
}
