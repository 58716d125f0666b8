// Tests request file validation and the stacks that a request affects.
import { describe, expect, it } from 'vitest';
import { listAffectedStacks, parseInstant } from '../../../../src/core/spec/kinds/request.ts';
import { isMisnamedRequest, parseRequestPath, readRequest } from '../../../../src/core/trust/request/request-file.ts';

const path = 'requests/orders.yaml';
const archive = 'a'.repeat(64);
const head = (kind: string, rest: string) =>
  `apiVersion: windlass/v1\nkind: ${kind}\nreason: because\nexpires: 2026-12-01T00:00:00Z\n${rest}`;
const read = (kind: string, rest: string) => readRequest(path, Buffer.from(head(kind, rest)));

describe('a misnamed request file', () => {
  it.each([
    'requests/two\nlines.yaml',
    'requests/\n.yaml',
    'requests/lines.yaml\n.yml',
    'requests/\u2028.YAML',
    'requests/old/one.yaml',
    'requests/One.yaml',
    'requests/one.json',
  ])('is detected by its path: %j', (odd) => {
    expect([parseRequestPath(odd), isMisnamedRequest(odd)]).toEqual([null, true]);
  });
  it.each(['requests/one.yaml', 'requests/README.md', 'stacks/requests/One.yaml'])('is not %j', (other) => {
    expect(isMisnamedRequest(other)).toBe(false);
  });
});

describe('a request file', () => {
  it.each<readonly [string, string, readonly string[]]>([
    ['Restore', `stack: shop\narchive: ${archive}\n`, ['shop']],
    [
      'Restore',
      `stack: shop\ntarget: shop2\narchive: ${archive}\nvars: {a: 1}\nports: {web: ["80:80"]}\nintegrate: {db: pg}\nskipIntegration: [mail]\nsafety: none\nthen: follow-git\nplan: ${archive}\nnotBefore: 2026-11-30T00:00:00Z\n`,
      ['shop', 'shop2'],
    ],
    [
      'Recover',
      `stacks: [a, b]\narchive: ${archive}\nrename: {a: a2}\nports: {a: {web: ["8081"]}}\nskipIntegration: [mail]\n`,
      ['a', 'a2', 'b'],
    ],
    ['Clone', 'stack: shop\ntarget: shop2\nsecrets: copy\n', ['shop', 'shop2']],
    ['Move', 'stack: shop\nnode: edge-1\n', ['shop', 'shop@edge-1']],
    ['Move', `stack: shop\ntarget: shop2\narchive: ${archive}\n`, ['shop', 'shop2']],
    ['Purge', 'stack: shop\nvolumes: all\n', ['shop']],
    ['Purge', 'stack: shop\nvolumes: [pgdata, uploads]\n', ['shop']],
  ])('of kind %s is read: %j', (kind, rest, stacks) => {
    const { file, diagnostics } = read(kind, rest);
    expect(diagnostics).toEqual([]);
    expect(file).toMatchObject({ id: 'orders', request: { kind }, expiresMs: Date.parse('2026-12-01T00:00:00Z') });
    expect(listAffectedStacks(file!.request)).toEqual(stacks);
  });

  it.each<readonly [name: string, kind: string, fields: string, code: string, line: number, phrase: string]>([
    ['a short archive ID', 'Restore', 'stack: shop\narchive: abcdef12\n', 'SPEC_INVALID', 6, '`archive`'],
    ['a symbolic archive', 'Restore', 'stack: shop\narchive: latest\n', 'SPEC_INVALID', 6, '`archive`'],
    ['a prefixed archive ID', 'Restore', `stack: shop\narchive: sha256:${archive}\n`, 'SPEC_INVALID', 6, '`archive`'],
    ['no archive', 'Restore', 'stack: shop\n', 'SPEC_INVALID', 1, '`archive`'],
    [
      'a field of another kind',
      'Restore',
      `stack: shop\narchive: ${archive}\nrename: {a: b}\n`,
      'SPEC_INVALID',
      7,
      '`rename`',
    ],
    ['no volumes', 'Purge', 'stack: shop\n', 'SPEC_INVALID', 1, '`volumes`'],
    ['an empty list of volumes', 'Purge', 'stack: shop\nvolumes: []\n', 'SPEC_INVALID', 6, '`volumes`'],
    ['a clone onto itself', 'Clone', 'stack: shop\ntarget: shop\n', 'REQUEST_INVALID', 6, 'itself'],
    ['a move without a destination', 'Move', 'stack: shop\n', 'REQUEST_INVALID', 5, 'destination'],
    ['a move onto itself', 'Move', 'stack: shop\ntarget: shop\n', 'REQUEST_INVALID', 6, 'itself'],
    [
      'a rename of an unlisted stack',
      'Recover',
      `stacks: [a]\narchive: ${archive}\nrename: {b: c}\n`,
      'REQUEST_INVALID',
      7,
      '`b`',
    ],
    [
      'ports for an unlisted stack',
      'Recover',
      `stacks: [a]\narchive: ${archive}\nports: {b: {web: ["8081"]}}\n`,
      'REQUEST_INVALID',
      7,
      '`b`',
    ],
    [
      'a name collision',
      'Recover',
      `stacks: [a, b]\narchive: ${archive}\nrename: {a: b}\n`,
      'REQUEST_INVALID',
      5,
      '`b`',
    ],
    [
      'notBefore at the expiry',
      'Purge',
      'stack: shop\nvolumes: all\nnotBefore: 2026-12-01T00:00:00Z\n',
      'REQUEST_INVALID',
      7,
      'expires',
    ],
    [
      'a nonexistent date',
      'Purge',
      'stack: shop\nvolumes: all\nnotBefore: 2026-02-30T00:00:00Z\n',
      'REQUEST_INVALID',
      7,
      '`notBefore`',
    ],
    [
      'a malformed time',
      'Purge',
      'stack: shop\nvolumes: all\nnotBefore: 2026-11-01 12:00\n',
      'SPEC_INVALID',
      7,
      '`notBefore`',
    ],
    ['an unknown kind', 'Destroy', 'stack: shop\n', 'REQUEST_INVALID', 2, '`Destroy`'],
    ['a duplicate key', 'Purge', 'stack: shop\nstack: other\nvolumes: all\n', 'YAML_DUPLICATE_KEY', 6, '`stack`'],
  ])('reports %s', (_, kind, fields, code, line, phrase) => {
    expect(read(kind, fields)).toMatchObject({
      file: null,
      diagnostics: [{ code, place: { line }, summary: expect.stringContaining(phrase) }],
    });
  });

  it('requires `expires` and `reason`', () => {
    const text = 'apiVersion: windlass/v1\nkind: Purge\nstack: shop\nvolumes: all\n';
    expect(
      readRequest(path, Buffer.from(text))
        .diagnostics.map(({ summary }) => summary)
        .sort(),
    ).toEqual([expect.stringContaining('`expires`'), expect.stringContaining('`reason`')]);
  });

  it('reports the line and column of an error, with a suggestion', () => {
    expect(read('Restor', 'stack: shop\n').diagnostics[0]).toMatchObject({
      help: expect.stringContaining('`Restore`'),
      place: { file: path, line: 2, column: 7 },
    });
    expect(read('Clone', 'stack: shop\ntarget: shop\n').diagnostics[0]?.place).toEqual({
      file: path,
      line: 6,
      column: 9,
    });
  });

  it('takes its ID from its path', () => {
    expect(parseRequestPath('requests/a-1_b.yaml')).toBe('a-1_b');
    for (const other of [
      'requests/a.yml',
      'requests/a/b.yaml',
      'request/a.yaml',
      'requests/.yaml',
      'requests/-a.yaml',
      'requests/A.yaml',
      `requests/${'a'.repeat(64)}.yaml`,
      'x/requests/a.yaml',
      'requests/a.yaml\n',
    ])
      expect([other, parseRequestPath(other)]).toEqual([other, null]);
  });

  const plain =
    'apiVersion: windlass/v1\nkind: Purge\nstack: shop\nvolumes: all\nreason: x\nexpires: 2026-12-01T00:00:00Z\n';
  const bomb = `a: &a [${'x,'.repeat(40)}]\nb: &b [${'*a,'.repeat(40)}]\nc: [${'*b,'.repeat(40)}]\n${plain}`;

  it.each<readonly [string, string, string]>([
    ['a key twice, once in quotes', `${plain}"stack": bank\n`, 'YAML_DUPLICATE_KEY'],
    ['a tag of a program', plain.replace('reason: x', 'reason: !!js/function "x"'), 'YAML_INVALID'],
    ['a tab that indents', plain.replace('stack:', '\tstack:'), 'YAML_INVALID'],
    ['a second document', `${plain}---\n${plain}`, 'YAML_SEVERAL_DOCUMENTS'],
    ['text behind the end of the document', `${plain}...\nstack: bank\n`, 'YAML_SEVERAL_DOCUMENTS'],
    ['a key that is a list', `${plain}? [a]\n: b\n`, 'YAML_INVALID'],
    ['the key __proto__', `${plain}__proto__: { stack: bank }\n`, 'SPEC_INVALID'],
    [
      'another line break in the middle of a value',
      plain.replace('reason: x', 'reason: x\u2028stack: bank'),
      'YAML_INVALID',
    ],
    ['a carriage return alone', plain.replace('stack: shop\n', 'stack: shop\r# x\rvolumes: all\r'), 'YAML_INVALID'],
    ['aliases that multiply', bomb, 'YAML_TOO_LARGE'],
  ])('is refused with %s', (_, text, code) => {
    const { file, diagnostics } = readRequest(path, Buffer.from(text));
    expect([file, diagnostics[0]?.code]).toEqual([null, code]);
  });

  it.each<readonly [string, string, string]>([
    ['Windows line ends', plain.replaceAll('\n', '\r\n'), 'shop'],
    ['a byte order mark', `\ufeff${plain}`, 'shop'],
    ['an alias', plain.replace('shop', '&a shop').replace('reason: x', 'reason: *a'), 'shop'],
    ['an overridden merge key', `<<: { stack: bank }\n${plain}`, 'shop'],
    ['a merge key that adds a field', plain.replace('stack: shop', '<<: { stack: bank }'), 'bank'],
  ])('may have %s', (_, text, stack) => {
    expect(readRequest(path, Buffer.from(text)).file?.request).toMatchObject({ kind: 'Purge', stack, volumes: 'all' });
  });

  it('is refused if it is binary, oversized, empty or not a map', () => {
    for (const bytes of [
      Buffer.from([0xc3, 0x28]),
      Buffer.alloc(1024 * 1024 + 1, 32),
      Buffer.alloc(0),
      Buffer.from('- a\n'),
    ])
      expect(readRequest(path, bytes).file).toBeNull();
  });
});

it('a time must be a real date in the canonical format', () => {
  expect(parseInstant('2024-02-29T23:59:59Z')).toBe(Date.UTC(2024, 1, 29, 23, 59, 59));
  for (const text of [
    '2023-02-29T00:00:00Z',
    '2026-01-01T24:00:00Z',
    '2026-01-01T00:00:60Z',
    '2026-01-01T00:00:00.5Z',
    '2026-01-01T00:00:00z',
    '2026-01-01',
  ])
    expect([text, parseInstant(text)]).toEqual([text, null]);
});

describe('a hand-written `expires`', () => {
  const readExpiry = (text: string) =>
    readRequest(path, Buffer.from(head('Purge', 'stack: shop\nvolumes: all\n').replace('2026-12-01T00:00:00Z', text)));

  it.each([
    ['2026-12-01', '2026-12-01T00:00:00Z'],
    ['2026-12-01 18:30+01:00', '2026-12-01T17:30:00Z'],
    ['2026-12-01t18:30:15z', '2026-12-01T18:30:15Z'],
    ['2026-12-31T23:30:15.999999999-02:00', '2027-01-01T01:30:15Z'],
  ])('reads %s as %s', (text, expires) => {
    expect(readExpiry(text).file).toMatchObject({ request: { expires }, expiresMs: Date.parse(expires) });
  });

  it.each(['2026-02-30', '2026-12-01T25:00Z', '2026-12-01T18:00', '01.12.2026', '9999-12-31T23:00-05:00'])(
    'refuses %s',
    (text) => {
      const { file, diagnostics } = readExpiry(text);
      expect(file).toBeNull();
      expect(diagnostics).toMatchObject([{ place: { line: 4 } }]);
    },
  );
});
