// Opens a blob's stream, so that its reader can still turn to another copy of the blob if this one is missing.

/** Reads the first chunk, because only that reveals whether the blob exists. The result yields all chunks. */
export async function startReading(source: AsyncIterable<Uint8Array>): Promise<AsyncIterable<Uint8Array>> {
  const chunks = source[Symbol.asyncIterator]();
  let step = await chunks.next();
  return (async function* () {
    try {
      for (; !step.done; step = await chunks.next()) yield step.value;
    } finally {
      await chunks.return?.();
    }
  })();
}
