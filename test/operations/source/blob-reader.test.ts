// Tests that many blobs are read from a real mirror as one stream, and singly wherever the stream ends.
import { describe, expect, it, vi } from 'vitest';
import { DEFAULT_SOURCE_LIMITS } from '../../../src/adapters/git/git-source.ts';
import { withBlobReader } from '../../../src/operations/source/blob-reader.ts';
import { catchFault, createGitFixture } from '../../adapters/git/fixture.ts';

const fixture = createGitFixture();
const TEXTS = Array.from({ length: 120 }, (_, index) => (index === 100 ? 'x'.repeat(200_000) : `page ${index % 110}`));

async function setUp(options: Parameters<typeof fixture.openTestSource>[0] = {}) {
  fixture.repository.commit('site', Object.fromEntries(TEXTS.map((text, index) => [`${1000 + index}`, text])));
  const source = fixture.openTestSource(options);
  const oids = (await source.list(await source.fetch())).entries.map(({ oid }) => oid);
  const readAll = (announced: readonly string[], wanted = announced) =>
    withBlobReader(source, ({ readAhead, read }) => {
      readAhead(announced);
      return Promise.all(wanted.map((oid) => read(oid).then((bytes) => Buffer.from(bytes).toString(), toCode)));
    });
  return { oids, readAll, single: vi.spyOn(source, 'blob') };
}

const toCode = async (error: unknown): Promise<string> => (await catchFault(Promise.reject(error))).code;

describe('reading announced blobs', () => {
  it('needs no single reads, and gives the right content in any order', async () => {
    const { oids, readAll, single } = await setUp();
    expect(await readAll(oids)).toEqual(TEXTS);
    expect(await readAll(oids, oids.slice(0, 2))).toEqual(TEXTS.slice(0, 2));
    expect(single).not.toHaveBeenCalled();
    expect(await readAll(oids, oids.toReversed())).toEqual(TEXTS.toReversed());
  });

  it('reports a missing or oversized blob, and reads the others', async () => {
    const { oids, readAll } = await setUp({ limits: { ...DEFAULT_SOURCE_LIMITS, blobBytes: 1_000 } });
    const expected = TEXTS.with(100, 'GIT_TOO_LARGE');
    expect(await readAll(oids)).toEqual(expected);
    expect(await readAll(oids.with(5, 'f'.repeat(40)))).toEqual(expected.with(5, 'GIT_OBJECT_MISSING'));
  });
});
