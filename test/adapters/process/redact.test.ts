import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { REDACTED, Redactor } from '../../../src/adapters/process/redact.ts';

function createRedactor(...values: string[]): Redactor {
  const redactor = new Redactor();
  for (const value of values) redactor.add(value);
  return redactor;
}

describe('a secret is redacted', () => {
  const value = 'p@ss w$rd/&"ü';
  const redactor = createRedactor(value);
  test.each([
    ['as it is', value],
    ['URL-encoded', encodeURIComponent(value)],
    ['URL-encoded in lower case', encodeURIComponent(value).replace(/%../g, (found) => found.toLowerCase())],
    ['form-encoded', new URLSearchParams({ v: value }).toString().slice(2)],
    ['JSON-escaped', JSON.stringify(value)],
    ['JSON-escaped as Go does', 'p@ss w$rd/\\u0026\\"ü'],
    ['as Compose writes it', 'p@ss w$$rd/\\u0026\\"ü'],
    ['with the doubled dollar of Compose', value.replaceAll('$', '$$$$')],
    ['as Compose quotes it', 'p@ss w$$rd/&\\"ü'],
    ['quoted twice', JSON.stringify(JSON.stringify(value))],
    ['in base64', Buffer.from(value).toString('base64')],
    ['in URL-safe base64', Buffer.from(value).toString('base64url')],
  ])('%s', (_form, printed) => {
    const shown = redactor.redact(`before ${printed} after`);
    expect(shown.startsWith(`before `)).toBe(true);
    expect(shown.endsWith(' after')).toBe(true);
    expect(shown).toContain(REDACTED);
    expect(shown).not.toContain(printed.slice(1, -1));
  });

  test('inside longer base64 data, at any place', () => {
    for (const [before, after] of [
      ['user:', ''],
      ['a', 'b'],
      ['ab', 'cd'],
      ['abc', '\n'],
    ]) {
      const shown = redactor.redact(Buffer.from(`${before}${value}${after}`).toString('base64'));
      expect(shown).toContain(REDACTED);
    }
  });

  test('in each line of a multi-line value, except PEM delimiters', () => {
    const key = '-----BEGIN KEY-----\nAAAABBBBCCCCDDDD\nEEEEFFFFGGGGHHHH\n-----END KEY-----\n';
    const shown = createRedactor(key).redact('-----BEGIN KEY-----\nx EEEEFFFFGGGGHHHH');
    expect(shown).toBe(`-----BEGIN KEY-----\nx ${REDACTED}`);
  });
});

test.each([
  ['in its middle', 'before corr\nect-horse after', `before ${REDACTED}\n after`],
  ['over three lines', 'x corr\r\nect-\r\nhorse y\r\nz', `x ${REDACTED}\r\n\r\n y\r\nz`],
  ['in base64, as programs wrap it', `${'Y29ycmVjdC1o'}\n${'b3JzZQ=='}\n`, `${REDACTED}\n\n`],
  ['and not where there is none', 'one\ncorrect\n\nhorse\n', 'one\ncorrect\n\nhorse\n'],
  ['beside one in a single line', 'a\ncorrect-horse\nb corr\nect-horse', `a\n${REDACTED}\nb ${REDACTED}\n`],
])('a secret broken over lines is hidden: %s', (_where, printed, shown) => {
  expect(createRedactor('correct-horse').redact(printed)).toBe(shown);
});

test('the longest of two overlapping secrets is hidden whole', () => {
  expect(createRedactor('token', 'token-long-one').redact('a token-long-one b token c')).toBe(
    `a ${REDACTED} b ${REDACTED} c`,
  );
});

test('values under four characters are left alone', () => {
  expect(createRedactor('abc', '').redact('abc abc')).toBe('abc abc');
});

test('a text without secrets is returned as it is', () => {
  expect(createRedactor('secret-value').redact('nothing here')).toBe('nothing here');
  expect(new Redactor().redact('nothing here')).toBe('nothing here');
});

test('a secret is redacted regardless of the surrounding text', async () => {
  await fc.assert(
    fc.property(fc.string({ minLength: 4, unit: 'grapheme' }), fc.string(), fc.string(), (value, before, after) => {
      const redactor = createRedactor(value);
      const shown = redactor.redact(`${before}${value}${after}`);
      // The placeholder, alone or with adjacent text, may contain a short value by chance.
      return shown.replaceAll(REDACTED, '\u0000').includes(value) === false || value.includes('\u0000');
    }),
  );
});

test('thousands of secrets with a common prefix are redacted without changing other text', () => {
  const redactor = new Redactor();
  for (let index = 0; index < 2_000; index += 1) redactor.add(`secret-number-${index}-${index * 7919}`);
  const line = 'a log line with secret-number-none\n';
  expect(redactor.redact(`${line}secret-number-0-0 secret-number-1999-${1999 * 7919}`)).toBe(
    `${line}${REDACTED} ${REDACTED}`,
  );
});

test.each([
  ['in the single quotes of YAML', "it's-secret", "it''s-secret"],
  ['in the single quotes of a shell', "it's-secret", "it'\\''s-secret"],
  ['with its short lines joined', 'ab12\ncd34\n', 'ab12 cd34'],
])('a secret is redacted %s', (_where, value, printed) => {
  expect(createRedactor(value).redact(printed)).toBe(REDACTED);
});
