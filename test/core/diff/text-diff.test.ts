// Tests the line diff of mounted files and its masking of secrets.
import { expect, it } from 'vitest';
import { maskLines } from '../../../src/core/diff/mask-lines.ts';
import { diffText } from '../../../src/core/diff/text-diff.ts';

const keep = (text: string): string => text;

it.each([
  ['password: hunter2', 'password: (secret)'],
  ['export DB_PASS=hunter2\r', 'export DB_PASS=(secret)'],
  ['{"apiKey": "hunter2", "a": 1}', '{"apiKey": (secret)'],
  ['requirepass hunter2', 'requirepass (secret)'],
  ['<Password>hunter2</Password>', '<Password>(secret)'],
  ["define('DB_PASSWORD', 'hunter2');", "define('DB_PASSWORD', (secret)"],
  ['proxy_set_header Authorization "Basic eDp5";', 'proxy_set_header Authorization (secret)'],
  ['db = postgres://app:hun@ter2@db/app', 'db = postgres://(secret)@db/app'],
  ['db = app:hunter2@tcp(db)/app', 'db = app:(secret)@tcp(db)/app'],
  ['admin $2a$14$abc.def', 'admin (secret)'],
  ['id 4be1c2d04be1c2d04be1c2d0', 'id (secret)'],
  ['token: |\n  one\n\n  two\nport: 80', 'token: (secret)\n  (secret)\n\n  (secret)\nport: 80'],
  ['tokens:\n- one\nport: 80', 'tokens:\n(secret)\nport: 80'],
  ['- name: DB_PASSWORD\n  value: one', '- name: DB_PASSWORD\n  (secret)'],
  ['secret = """\none\n"""\nport = 80', 'secret = (secret)\n(secret)\n(secret)\nport = 80'],
  ['-----BEGIN X-----\none\n-----END X-----\nport', '(secret)\n(secret)\n(secret)\nport'],
])('masks %j', (text, masked) => {
  expect(maskLines(text).join('\n')).toBe(masked);
});

it.each(['listen 8080;', 'proxy_pass http://keycloak:8080;', 'root /usr/share/nginx/html/v2/assets;'])(
  'leaves %j alone',
  (line) => {
    expect(maskLines(line)).toEqual([line]);
  },
);

it('masks a changed line whose key lies outside the hunk', () => {
  const text = (last: string) => `token:\n  a\n  b\n  c\n  ${last}\n`;
  expect(diffText(text('d'), text('e'), keep)).toEqual([
    '@@ -3,3 +3,3 @@',
    '   (secret)',
    '   (secret)',
    '-  (secret)',
    '+  (secret)',
  ]);
});

it('redacts a known secret before it cuts a long line', () => {
  const padding = '. '.repeat(97);
  const lines = diffText('', `${padding}hunter2 and more\n`, (text) => text.replaceAll('hunter2', '[redacted]'));
  expect(lines).toEqual(['@@ -0,0 +1,1 @@', `+${padding}[red…`]);
});

it('gives up when too many lines differ', () => {
  expect(diffText('', 'a\n'.repeat(2_001), keep)).toBeNull();
});
