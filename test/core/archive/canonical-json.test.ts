import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { canonicalText, measureJsonDepth } from '../../../src/core/archive/canonical-json.ts';

describe('canonical JSON', () => {
  it.each<[unknown, string]>([
    [{ b: 1, a: [true, null, 'x'] }, '{"a":[true,null,"x"],"b":1}'],
    // The examples of RFC 8785.
    [[333333333.3333333, 4.5, 2e-3, 1e-27], '[333333333.3333333,4.5,0.002,1e-27]'],
    [
      { '€': 1, '\r': 2, '\ufb33': 3, '1': 4, '😀': 5, '\u0080': 6, ö: 7 },
      '{"\\r":2,"1":4,"\u0080":6,"ö":7,"€":1,"😀":5,"\ufb33":3}',
    ],
    ['\u000f\n"\\/<script>', '"\\u000f\\n\\"\\\\/<script>"'],
    [-0, '0'],
  ])('encodes %j in its canonical form', (value, expected) => {
    expect(canonicalText(value)).toBe(expected);
  });

  it.each([
    [undefined],
    [Number.NaN],
    [Number.POSITIVE_INFINITY],
    [2 ** 53],
    ['\ud800'],
    [{ a: undefined }],
    [() => 1],
    [1n],
  ])('rejects %s, which JSON cannot represent exactly', (value) => {
    expect(() => canonicalText(value)).toThrow();
  });

  it('round-trips values and encodes them deterministically', async () => {
    await fc.assert(
      fc.property(fc.jsonValue({ maxDepth: 5 }), (value) => {
        let text: string;
        try {
          text = canonicalText(value);
        } catch {
          return;
        }
        expect(canonicalText(JSON.parse(text))).toBe(text);
        expect(JSON.parse(text)).toEqual(JSON.parse(JSON.stringify(value)));
      }),
    );
  });

  it('detects excessive nesting before and after parsing', () => {
    let value: unknown = 1;
    for (let index = 0; index < 70; index++) value = [value];
    expect(() => canonicalText(value)).toThrow(/deeper/);
    expect(measureJsonDepth(JSON.stringify(value))).toBe(70);
    expect(measureJsonDepth('"[[[\\"[[["')).toBe(0);
    expect(measureJsonDepth('"[[[')).toBe(0);
  });
});
