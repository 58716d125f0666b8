// Tests the check of SSH key files against keys that ssh-keygen wrote.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { findKeyFileProblem } from '../../../src/adapters/process/ssh-key.ts';

const folder = mkdtempSync(join(tmpdir(), 'wl-keys-'));
afterAll(() => rmSync(folder, { recursive: true }));

function createKey(name: string, passphrase: string, ...options: string[]): string {
  const path = join(folder, name);
  execFileSync('ssh-keygen', ['-q', '-t', 'ecdsa', '-a', '1', '-N', passphrase, '-f', path, ...options]);
  return path;
}

const toCrlf = (path: string): void => writeFileSync(path, readFileSync(path, 'utf8').replaceAll('\n', '\r\n'));

it('names CRLF, with a command that repairs the key', async () => {
  const path = createKey('crlf', '');
  toCrlf(path);
  const problem = await findKeyFileProblem(path);
  expect(problem).toContain('CRLF');
  execFileSync('sh', ['-c', /`(.*)`/.exec(problem ?? '')?.[1] ?? 'false']);
  expect(await findKeyFileProblem(path)).toBeNull();
});

it('accepts CRLF in a PEM key, as ssh does', async () => {
  const path = createKey('pem', '', '-m', 'PEM');
  toCrlf(path);
  expect(await findKeyFileProblem(path)).toBeNull();
});

it.each(['RFC4716', 'PEM', 'PKCS8'])(
  'names a passphrase in the format %s, unless there is an agent',
  async (format) => {
    const path = createKey(format, 'secret words', '-m', format);
    expect(await findKeyFileProblem(path)).toContain('has a passphrase');
    expect(await findKeyFileProblem(path, { hasAgent: true })).toBeNull();
  },
);
