// Tests which variables restic gets.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { readEnvironment } from '../../../src/adapters/restic/credential-files.ts';

it("passes the controller's proxy and CA, lets the file replace them, and hides only secrets", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-restic-'));
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(folder, { recursive: true });
  });
  const hidden: string[] = [];
  const redactor = { add: (value: string) => void hidden.push(value) };
  const inherited = { HTTPS_PROXY: 'http://ops:proxy-secret@127.0.0.1:1', SSL_CERT_FILE: '/ca.pem' };
  for (const [name, value] of Object.entries({ ...inherited, AWS_SECRET_ACCESS_KEY: 'ours' })) vi.stubEnv(name, value);
  expect(await readEnvironment(undefined, redactor)).toMatchObject(inherited);
  expect(await readEnvironment(undefined, redactor)).not.toHaveProperty('AWS_SECRET_ACCESS_KEY');

  const file = join(folder, 'restic.env');
  writeFileSync(file, 'https_proxy=http://127.0.0.1:2\nRESTIC_CACERT=/own.pem\nB2_ACCOUNT_KEY=key\n', { mode: 0o600 });
  const variables = await readEnvironment(file, redactor);
  expect(variables).toMatchObject({ https_proxy: 'http://127.0.0.1:2', RESTIC_CACERT: '/own.pem' });
  expect(variables).not.toHaveProperty('HTTPS_PROXY');
  expect(hidden).toEqual(expect.arrayContaining(['proxy-secret', 'key']));
  expect(hidden).not.toContain('/own.pem');
});
