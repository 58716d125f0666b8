// An error of git that Windlass does not recognise is shown as it came, and gets no cure that is meant for another.
import { expect, test } from 'vitest';
import { toFetchFault } from '../../../src/adapters/git/git-fault.ts';

test.each([
  'fatal: remote error: the bill is open',
  "fatal: unable to access 'https://example.org/a b/': URL rejected: Malformed input to a URL function",
  'remote: fatal: write error: No space left on device',
  'remote: fatal: Out of memory, malloc failed',
])('passes on %j', (said) => {
  const fault = toFetchFault('fleet', `${said}\n`);
  expect(fault.code).toBe('GIT_UNREACHABLE');
  expect(fault.message).toBe(`fleet: cannot fetch the source (git: ${said})`);
  expect(fault.data).toEqual({ source: 'fleet', said });
});

test.each([
  ['remote: Counting objects\nfatal: write error: No space left on device', 'FILES_FAILED', undefined],
  ['ssh: connect to host example.org port 22: Connection refused', 'GIT_UNREACHABLE', 'connection'],
  [
    "fatal: unable to access 'https://example.org/': Could not resolve host: example.org",
    'GIT_UNREACHABLE',
    'connection',
  ],
])('recognises %j', (stderr, code, refused) => {
  const fault = toFetchFault('fleet', stderr);
  expect(fault.code).toBe(code);
  expect(fault.data['refused']).toBe(refused);
});
