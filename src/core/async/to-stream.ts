// Passes bytes that are in memory to a reader of streams.

export async function* toStream(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
