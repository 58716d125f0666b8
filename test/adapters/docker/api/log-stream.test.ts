import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { BoundedLineSplitter, FrameReader, TtyReader } from '../../../../src/adapters/docker/api/log-stream.ts';

const frame = (stream: 1 | 2, text: string): Buffer => {
  const header = Buffer.from([stream, 0, 0, 0, 0, 0, 0, 0]);
  header.writeUInt32BE(Buffer.byteLength(text), 4);
  return Buffer.concat([header, Buffer.from(text)]);
};

const splitAt = (bytes: Buffer, cuts: readonly number[]): Buffer[] => {
  const boundaries = [
    0,
    ...[...new Set(cuts.map((cut) => cut % (bytes.length + 1)))].sort((left, right) => left - right),
    bytes.length,
  ];
  return boundaries.slice(1).map((end, index) => bytes.subarray(boundaries[index], end));
};

describe('lines', () => {
  test('do not depend on chunk boundaries', async () => {
    await fc.assert(
      fc.property(fc.array(fc.nat()), (cuts) => {
        const splitter = new BoundedLineSplitter();
        const lines = splitAt(Buffer.from('one\r\nzwölf\n\nlast'), cuts).flatMap((piece) => splitter.push(piece));
        expect([...lines, ...splitter.flush()].map((line) => line.text)).toEqual(['one', 'zwölf', '', 'last']);
      }),
    );
  });

  test('are truncated at the limit without affecting the next line', () => {
    const splitter = new BoundedLineSplitter(4);
    expect(splitter.push(Buffer.from('123456'))).toEqual([]);
    expect(splitter.push(Buffer.from('78\nab\n'))).toEqual([
      { text: '1234', truncated: true },
      { text: 'ab', truncated: false },
    ]);
    expect(splitter.flush()).toEqual([]);
  });

  test('are demultiplexed regardless of frame and chunk boundaries', async () => {
    const bytes = Buffer.concat([
      frame(1, 'ou'),
      frame(2, 'err\nmo'),
      frame(1, 't\nnext\n'),
      frame(2, 're\n'),
      frame(1, 'tail'),
    ]);
    await fc.assert(
      fc.property(fc.array(fc.nat()), (cuts) => {
        const reader = new FrameReader();
        const lines = splitAt(bytes, cuts).flatMap((piece) => reader.push(piece));
        expect([...lines, ...reader.flush()]).toEqual([
          { stream: 'stderr', text: 'err' },
          { stream: 'stdout', text: 'out' },
          { stream: 'stdout', text: 'next' },
          { stream: 'stderr', text: 'more' },
          { stream: 'stdout', text: 'tail' },
        ]);
      }),
    );
  });

  test('from a TTY all count as stdout', () => {
    const reader = new TtyReader();
    expect(reader.push(Buffer.from('a\r\nb'))).toEqual([{ stream: 'stdout', text: 'a' }]);
    expect(reader.flush()).toEqual([{ stream: 'stdout', text: 'b' }]);
  });
});
