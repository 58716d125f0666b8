// Passes on some entries of a tar stream, byte for byte, and drops the others.
import { type TarEntry, TarListing } from '../../core/archive/tar-listing.ts';
import { getTarPadding, TAR_END_MARKER } from '../../core/archive/tar-writer.ts';

/** It reads `tar` to its end before it yields the end marker, so an error of that stream is never lost. */
export async function* filterTar(
  tar: AsyncIterable<Buffer>,
  isKept: (entry: TarEntry) => boolean,
): AsyncGenerator<Buffer> {
  /** An entry's bytes begin where the previous entry ends, so they include its extended headers. */
  const entries: { readonly end: number; readonly isKept: boolean }[] = [];
  const listing = new TarListing({
    onEntry: (entry, { contentOffset, storedBytes }) =>
      void entries.push({
        end: contentOffset + storedBytes + getTarPadding(storedBytes).length,
        isKept: isKept(entry),
      }),
  });
  /** The bytes from `offset` on, whose entry is not known yet. */
  let pending: Buffer = Buffer.alloc(0);
  let offset = 0;
  for await (const chunk of tar) {
    listing.write(chunk);
    pending = pending.length === 0 ? chunk : Buffer.concat([pending, chunk]);
    for (let [entry] = entries; entry && pending.length > 0; [entry] = entries) {
      const piece = pending.subarray(0, entry.end - offset);
      pending = pending.subarray(piece.length);
      offset += piece.length;
      if (offset === entry.end) entries.shift();
      if (entry.isKept) yield piece;
    }
  }
  listing.end();
  yield TAR_END_MARKER;
}
