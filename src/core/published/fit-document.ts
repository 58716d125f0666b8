// Serialises a status document within the size limit.
import { MAX_STATUS_BYTES, type StatusDocument } from './document.ts';

const LISTS = ['archives', 'requests', 'receipts'] as const;

const encode = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));

/** Drops entries from the end of the largest list, which holds the oldest, and counts them in `omitted`. */
export function fitStatusDocument(document: StatusDocument, maxBytes = MAX_STATUS_BYTES): Uint8Array {
  let fitted = document;
  for (;;) {
    const bytes = encode(fitted);
    if (bytes.length <= maxBytes) return bytes;
    const [largest] = LISTS.map((name) => ({ name, entries: fitted[name] ?? [] }))
      .filter(({ entries }) => entries.length > 0)
      .map((list) => ({ ...list, size: encode(list.entries).length }))
      .sort((a, b) => b.size - a.size);
    if (largest === undefined) return bytes;
    const { name, entries } = largest;
    const count = Math.ceil(entries.length / 10);
    const omitted = { ...fitted.omitted, [name]: fitted.omitted[name] + count };
    fitted = { ...fitted, [name]: entries.slice(0, -count), omitted };
  }
}
