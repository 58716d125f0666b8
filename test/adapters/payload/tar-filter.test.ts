// Tests that a filtered tar has exactly the bytes of the kept entries, wherever the stream is cut into chunks.
import { expect, it } from 'vitest';
import { filterTar } from '../../../src/adapters/payload/tar-filter.ts';
import { buildTar, file, folder } from './tar-builder.ts';

const KEPT = [folder('./'), file('./kept', 'x'.repeat(700), { pax: { mtime: '1.5' } }), file('./kept-empty')];
const DROPPED = file('./photo', 'y'.repeat(2_000), { pax: { mtime: '2.5' } });
const TAR = buildTar([KEPT[0]!, DROPPED, KEPT[1]!, KEPT[2]!, DROPPED]);

async function filter(tar: Buffer, chunkBytes: number): Promise<Buffer> {
  async function* cut(): AsyncGenerator<Buffer> {
    for (let offset = 0; offset < tar.length; offset += chunkBytes) yield tar.subarray(offset, offset + chunkBytes);
  }
  return Buffer.concat(await Array.fromAsync(filterTar(cut(), ({ path }) => path !== './photo')));
}

it.each([100, 512, 1_500, 100_000])('keeps whole entries in chunks of %i bytes', async (chunkBytes) => {
  expect((await filter(TAR, chunkBytes)).equals(buildTar(KEPT))).toBe(true);
});

it('does not hide that the tar is truncated', async () => {
  await expect(filter(TAR.subarray(0, -2_000), 512)).rejects.toMatchObject({ code: 'PAYLOAD_CORRUPT' });
});
