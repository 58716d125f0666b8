// A held payload must give back exactly what was read, whether or not the disk had room for it.
import { randomBytes } from 'node:crypto';
import { tmpdir } from 'node:os';
import { expect, it } from 'vitest';
import { holdReading } from '../../../src/adapters/payload/staging/hold-reading.ts';
import type { PayloadReading } from '../../../src/ports/payloads.ts';

const CHUNKS = [randomBytes(700_001), randomBytes(3), randomBytes(900_000)];

function createReading(onEnd: () => void): PayloadReading {
  async function* stream(): AsyncGenerator<Uint8Array> {
    yield* CHUNKS;
    onEnd();
  }
  return { stream: stream(), done: new Promise(() => {}) };
}

it.each([
  ['has room', tmpdir(), 0, true],
  ['is full', tmpdir(), Number.MAX_SAFE_INTEGER, false],
  ['cannot hold a file without a name', '/proc', 0, false],
])('returns the same bytes if the disk %s', async (_, directory, reserveBytes, isComplete) => {
  let hasEnded = false;
  const reading = createReading(() => {
    hasEnded = true;
  });
  const held = await holdReading(reading, directory, reserveBytes);
  expect(held.isComplete).toBe(isComplete);
  expect(hasEnded).toBe(isComplete);
  expect(Buffer.concat(await Array.fromAsync(held.reading.stream)).equals(Buffer.concat(CHUNKS))).toBe(true);
  await held.discard();
});

it('fails if the read does', async () => {
  const reading = createReading(() => {
    throw new Error('the read failed');
  });
  await expect(holdReading(reading, tmpdir(), 0)).rejects.toThrow('the read failed');
});
