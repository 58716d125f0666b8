// Measures the progress of a stream.

/** Passes on the chunks, and reports how many bytes have come so far. */
export async function* countBytes(
  source: AsyncIterable<Uint8Array>,
  onBytes: (doneBytes: number) => void,
): AsyncGenerator<Uint8Array> {
  let doneBytes = 0;
  for await (const chunk of source) {
    doneBytes += chunk.length;
    onBytes(doneBytes);
    yield chunk;
  }
}
