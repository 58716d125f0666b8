// Stores archives until it is killed, and prints each ID once the archive is listed.

import { randomBytes } from 'node:crypto';
import { DirStore } from '../../../../src/adapters/archive/directory/dir-store.ts';
import { encodeManifest } from '../../../../src/core/archive/manifest.ts';
import { toStream } from '../../../../src/core/async/to-stream.ts';
import { payloadOf, SAMPLE_TEXTS, sampleManifest } from '../../../core/archive/sample.ts';

const store = new DirStore({ directory: process.argv[2]! });
// A blob without a manifest keeps the writer's folder in place between two archives.
await store.putBlob(toStream(Buffer.from('pending')));

async function* chunksOf(text: string): AsyncGenerator<Uint8Array> {
  for (let offset = 0; offset < text.length; offset += 4_096) yield Buffer.from(text.slice(offset, offset + 4_096));
}

for (const text of SAMPLE_TEXTS) await store.putBlob(chunksOf(text));
for (let madeAtMs = 1; ; madeAtMs++) {
  const text = randomBytes(20_000).toString('hex');
  await store.putBlob(chunksOf(text));
  const { bytes } = encodeManifest(sampleManifest({ madeAtMs, payloads: [payloadOf('data', text)] }));
  const id = await store.putManifest(bytes, 'signed');
  process.stdout.write(`${id}\n`);
  if (madeAtMs % 3 === 0) {
    await store.remove(id);
    await store.collect();
  }
}
