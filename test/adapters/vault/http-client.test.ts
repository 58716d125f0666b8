import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { openVaultClient, type VaultConnection } from '../../../src/adapters/vault/http-client.ts';

const folder = mkdtempSync(join(tmpdir(), 'wlt-vault-tls-'));
const caFile = join(folder, 'own.pem');
let server: Server;

beforeAll(async () => {
  for (const name of ['own', 'other']) {
    const args = `req -x509 -newkey ed25519 -nodes -subj /CN=${name} -addext subjectAltName=IP:127.0.0.1 -keyout ${name}.key -out ${name}.pem`;
    execFileSync('openssl', args.split(' '), { cwd: folder, stdio: 'pipe' });
  }
  server = createServer(
    { cert: readFileSync(caFile), key: readFileSync(join(folder, 'own.key')) },
    ({ headers }, response) => {
      response.writeHead(headers['x-vault-token'] === 'valid' ? 200 : 403);
      response.end(JSON.stringify({ namespace: headers['x-vault-namespace'] }));
    },
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
});
afterAll(() => {
  server.close().closeAllConnections();
  rmSync(folder, { recursive: true });
});

const send = async (more: Partial<VaultConnection>) =>
  openVaultClient({
    address: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
    token: () => 'valid',
    redactor: { add() {} },
    ...more,
  }).send({ method: 'GET', path: 'secret/data/a', description: 'a' });

it('trusts the CA file, and sends a namespace only if one is set', async () => {
  expect((await send({ caFile })).body).toEqual({});
  expect((await send({ caFile, namespace: 'admin/team' })).body).toEqual({ namespace: 'admin/team' });
});

it.each([{}, { caFile: join(folder, 'other.pem') }])('rejects a server that another CA signed: %j', async (more) => {
  await expect(send(more)).rejects.toMatchObject({
    code: 'VAULT_UNREACHABLE',
    cause: { code: 'DEPTH_ZERO_SELF_SIGNED_CERT' },
  });
});

it.each(['absent.pem', 'own.key', '.'])('names a CA file that it cannot use: %s', async (name) => {
  const path = join(folder, name);
  await expect(send({ caFile: path })).rejects.toMatchObject({ code: 'VAULT_UNREACHABLE', data: { path } });
});

it('refuses a CA file with an http address', async () => {
  await expect(send({ caFile, address: 'http://127.0.0.1:1' })).rejects.toMatchObject({ code: 'USAGE' });
});

it('repeats a denied request if the token was replaced meanwhile', async () => {
  const tokens = ['revoked'];
  expect((await send({ caFile, token: () => tokens.pop() ?? 'valid' })).status).toBe(200);
  await expect(send({ caFile, token: () => 'revoked' })).rejects.toMatchObject({ code: 'VAULT_DENIED' });
});
