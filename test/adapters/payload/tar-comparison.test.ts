// Tests the comparison of a written tar with the one that is read back.
import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { fingerprintTar, isSameTree } from '../../../src/adapters/payload/tar-comparison.ts';
import { buildTar, file, folder } from './tar-builder.ts';

async function* split(tar: Buffer, chunkBytes: number): AsyncGenerator<Buffer> {
  for (let offset = 0; offset < tar.length; offset += chunkBytes) yield tar.subarray(offset, offset + chunkBytes);
}

const content = randomBytes(20_000);
const build = (bytes: Buffer, more = {}): Buffer => buildTar([folder('./'), file('./f', bytes, more)]);
const compare = async (other: Buffer, chunkBytes: number) =>
  isSameTree(
    await fingerprintTar(split(build(content), 65_536)),
    await fingerprintTar(split(other, chunkBytes)),
    'exact',
  );

describe.each([7, 512, 5_000])('a tar in chunks of %i bytes', (chunkBytes) => {
  it('is the same whatever padding follows its end marker', async () => {
    expect(await compare(Buffer.concat([build(content), Buffer.alloc(4096)]), chunkBytes)).toBe(true);
  });

  it('has the same content if only its headers are written differently', async () => {
    expect(await compare(build(content, { pax: { path: './f' } }), chunkBytes)).toBe(true);
  });

  it.each([0, 4095, 4096, 19_999])('differs if one bit of byte %i does', async (offset) => {
    const changed = Buffer.from(content);
    changed[offset] = changed[offset]! ^ 1;
    expect(await compare(build(changed), chunkBytes)).toBe(false);
  });
});
