import { describe, expect, test } from 'vitest';
import { parseAddress, parseRef } from '../../../src/adapters/git/source-address.ts';
import { redactor } from '../../../src/adapters/process/redact.ts';
import { catchFault } from './fixture.ts';

describe('supported source URLs', () => {
  test.each([
    ['https://example.org/fleet.git', { kind: 'http', scheme: 'https', url: 'https://example.org/fleet.git' }],
    ['http://127.0.0.1:3000/a/b', { kind: 'http', scheme: 'http', url: 'http://127.0.0.1:3000/a/b' }],
    ['ssh://git@example.org:2222/fleet.git', { kind: 'ssh', url: 'ssh://git@example.org:2222/fleet.git' }],
    ['git@example.org:team/fleet.git', { kind: 'ssh', url: 'git@example.org:team/fleet.git' }],
    ['git://example.org/fleet', { kind: 'git', url: 'git://example.org/fleet' }],
    ['git+ssh://example.org/~ada/fleet', { kind: 'ssh', url: 'ssh://example.org/~ada/fleet' }],
    ['ssh://git@[::1]:22/fleet/', { kind: 'ssh', url: 'ssh://git@[::1]:22/fleet/' }],
    ['my_host:~/fleet', { kind: 'ssh', url: 'my_host:~/fleet' }],
    ['[::1]:fleet', { kind: 'ssh', url: '[::1]:fleet' }],
    ['/srv/git/my fleet.git', { kind: 'local', path: '/srv/git/my fleet.git' }],
    ['file:///srv/my%20fleet.git', { kind: 'local', path: '/srv/my fleet.git' }],
  ])('%s', (text, address) => {
    expect(parseAddress(text)).toEqual(address);
  });
});

describe('rejected source URLs', () => {
  test.each([
    [''],
    ['fleet.git'],
    ['../fleet'],
    ['./fleet'],
    ['--upload-pack=touch x'],
    ['-oProxyCommand=x:y'],
    ['ext::sh -c id'],
    ['fd::3'],
    ['ext::id'],
    ['git+ssh://-host/fleet'],
    ['[-host]:fleet'],
    ['ftp://example.org/fleet'],
    ['ssh://-oProxyCommand=x/fleet'],
    ['ssh://git@-host/fleet'],
    ['ssh://-user@host/fleet'],
    ['ssh://host/-fleet'],
    ['-git@host:fleet'],
    ['git@-host:fleet'],
    ['git@host:-fleet'],
    ['git@host:a b'],
    ['git@host::x'],
    ['https://exa mple.org/'],
    ['https://example.org/\n'],
    ['/srv/fleet\n.git'],
    ['file://host/srv/fleet'],
    [`https://example.org/${'x'.repeat(3_000)}`],
  ])('%j', async (text) => {
    const fault = await catchFault(() => parseAddress(text));
    expect(fault.code).toBe('USAGE');
    expect(fault.message).toMatch(/use https:\/\/host\/path/);
  });

  test.each([['ssh://git:s3cr3t-in-url@example.org/fleet']])(
    '%s is rejected without showing its password',
    async (text) => {
      const fault = await catchFault(() => parseAddress(text));
      expect(fault.code).toBe('USAGE');
      expect(fault.message).not.toContain('s3cr3t');
      expect(redactor.redact('s3cr3t-in-url')).toBe('[redacted]');
    },
  );

  test('a token in the query is not shown either', async () => {
    const fault = await catchFault(() => parseAddress('https://example.org/fleet?token=s3cr3t'));
    expect(fault.message).not.toContain('s3cr3t');
  });
});

describe('a ref', () => {
  test.each([
    ['main', 'refs/heads/main'],
    ['feature/x', 'refs/heads/feature/x'],
    ['refs/tags/v1', 'refs/tags/v1'],
    ['käse', 'refs/heads/käse'],
  ])('%s is read as %s', (text, full) => {
    expect(parseRef(text)).toBe(full);
  });

  test.each([
    '',
    'HEAD',
    '-x',
    '--all',
    'a..b',
    'a b',
    'a:b',
    'a~1',
    'a^',
    'a?',
    'a*',
    'a[',
    'a\\b',
    'a@{1}',
    'a.lock',
    '.a',
    'a.',
    'a/',
    'a//b',
    'refs/heads',
    'a\0',
    'x'.repeat(300),
  ])('%j is refused', async (text) => {
    expect((await catchFault(() => parseRef(text))).code).toBe('USAGE');
  });
});
