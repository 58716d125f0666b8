// Tests role credentials against a mock issuer on loopback. Every test first points the instance metadata lookup at it.
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { openRemoteStore } from '../../../../src/adapters/archive/open-remote-store.ts';
import { cacheCredentials } from '../../../../src/adapters/archive/s3/s3-credentials.ts';
import { selectRole } from '../../../../src/adapters/archive/s3/s3-role.ts';
import { openAgeIdentity } from '../../../../src/adapters/vault/identity.ts';
import { parseStoreLocation } from '../../../../src/core/archive/store-config.ts';
import { catchFaultCode, useServerDouble } from '../store-fixture.ts';
import { ACCESS_KEY, S3Double, SECRET_KEY } from './s3-double.ts';

const MINUTE_MS = 60_000;
const server = useServerDouble(() => S3Double.start());
const issuer = { url: '', status: 200, issued: 0, requests: [] as string[] };
const redacted = new Set<string>();
let directory = '';

function issue(path: string): string {
  if (path === '/latest/api/token') return 'metadata-token';
  if (path.endsWith('/security-credentials/')) return 'backup-role';
  const [Token, Expiration] = [`session-${++issuer.issued}`, new Date(Date.now() + 15 * MINUTE_MS).toISOString()];
  if (path !== '/') return JSON.stringify({ AccessKeyId: ACCESS_KEY, SecretAccessKey: SECRET_KEY, Token, Expiration });
  const fields = Object.entries({
    AccessKeyId: ACCESS_KEY,
    SecretAccessKey: SECRET_KEY,
    SessionToken: Token,
    Expiration,
  });
  const credentials = fields.map(([name, value]) => `<${name}>${value}</${name}>`).join('');
  return `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>${credentials}</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`;
}

beforeEach(async () => {
  const mock = createServer(async (request, response) => {
    const { authorization, 'x-aws-ec2-metadata-token': token } = request.headers;
    issuer.requests.push(`${authorization} ${token} ${await text(request)}`);
    response.writeHead(issuer.status).end(issuer.status === 200 ? issue(request.url ?? '') : '');
  }).listen(0, '127.0.0.1');
  await once(mock, 'listening');
  const url = `http://127.0.0.1:${(mock.address() as AddressInfo).port}`;
  Object.assign(issuer, { url, status: 200, issued: 0, requests: [] });
  directory = mkdtempSync(join(tmpdir(), 'wl-s3-role-'));
  writeFileSync(join(directory, 'token'), 'proof');
  for (const name of Object.keys(process.env)) if (/^aws_|_proxy$/i.test(name)) vi.stubEnv(name, undefined);
  vi.stubEnv('AWS_EC2_METADATA_SERVICE_ENDPOINT', url);
  vi.useFakeTimers({ toFake: ['Date', 'performance'] });
  return () => {
    mock.close();
    rmSync(directory, { recursive: true });
  };
});
afterEach(() => {
  vi.unstubAllEnvs();
  vi.useRealTimers();
});

function openStore(variables: Record<string, string>) {
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  const { endpoint: url, bucket, region } = server.double;
  const location = parseStoreLocation({ kind: 's3', url, bucket, region }, 'archives');
  if ('error' in location || location.kind !== 's3') throw new Error('the settings are invalid');
  const redactor = { add: (value: string) => void redacted.add(value) };
  const identity = openAgeIdentity({ directory, redactor });
  const { store } = openRemoteStore(location, {
    env: process.env,
    secret: async () => '',
    redactor,
    identity,
    recipients: [],
  });
  onTestFinished(() => store.close());
  return store;
}

describe.each<[string, () => Record<string, string>, string]>([
  [
    'web identity',
    () => ({
      AWS_ENDPOINT_URL_STS: issuer.url,
      AWS_ROLE_ARN: 'arn:aws:iam::123456789012:role/backup',
      AWS_WEB_IDENTITY_TOKEN_FILE: join(directory, 'token'),
    }),
    'WebIdentityToken=proof',
  ],
  [
    'container',
    () => ({
      AWS_CONTAINER_CREDENTIALS_FULL_URI: `${issuer.url}/credentials`,
      AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: join(directory, 'token'),
    }),
    'proof',
  ],
  ['instance', () => ({}), 'metadata-token'],
])('the %s role', (_, createVariables, proof) => {
  it('signs requests, is renewed before it expires and bridges an outage of its issuer', async () => {
    const store = openStore(createVariables());
    const listAfter = async (minutes: number) => {
      vi.advanceTimersByTime(minutes * MINUTE_MS);
      await Promise.all([store.list(), store.list()]);
      return server.double.calls.at(-1)?.headers['x-amz-security-token'];
    };
    expect([await listAfter(0), await listAfter(5), await listAfter(6)]).toEqual([
      'session-1',
      'session-1',
      'session-2',
    ]);
    expect(issuer.requests.at(-1)).toContain(proof);
    expect([...redacted]).toEqual(expect.arrayContaining([SECRET_KEY, 'session-2']));
    issuer.status = 503;
    expect(await listAfter(11)).toBe('session-2');
  });

  it('reports a refusal', async () => {
    issuer.status = 403;
    expect(await catchFaultCode(openStore(createVariables()).list())).toBe('ARCHIVE_DENIED');
    expect(server.double.calls).toEqual([]);
  });
});

it('prefers fixed keys to a role', async () => {
  expect(await openStore({ AWS_ACCESS_KEY_ID: ACCESS_KEY, AWS_SECRET_ACCESS_KEY: SECRET_KEY }).list()).toEqual([]);
  expect(issuer.requests).toEqual([]);
});

it('selects the instance role only on request', () => {
  const endpoint = { AWS_EC2_METADATA_SERVICE_ENDPOINT: issuer.url };
  expect([selectRole({}, false), selectRole({}, true), selectRole(endpoint, false)]).toEqual([
    null,
    'instance',
    'instance',
  ]);
  expect(selectRole({ ...endpoint, AWS_EC2_METADATA_DISABLED: 'true' }, false)).toBeNull();
});

it('never uses expired credentials', async () => {
  const expiration = new Date(Date.now() + MINUTE_MS);
  const load = vi.fn().mockResolvedValueOnce({ accessKeyId: 'a', secretAccessKey: 'b', expiration });
  const getCredentials = cacheCredentials(load.mockRejectedValue(new Error('outage')));
  await getCredentials();
  vi.setSystemTime(expiration);
  await expect(getCredentials()).rejects.toThrow('outage');
});
