// An OpenID Connect provider for the answers that a healthy one does not give. test/integration signs in at a real Gitea.
import { generateKeyPairSync, hash, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

export const CLIENT = { id: 'windlass-client', secret: 'client-secret-0123456789' };

export interface Answer {
  readonly claims?: object;
  readonly userInfo?: object;
  readonly isSignedByStranger?: boolean;
}

const createKeys = () => generateKeyPairSync('ec', { namedCurve: 'P-256' });
const encode = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');

export async function startTestProvider({ path = '', isBasicOnly = false } = {}) {
  const keys = createKeys();
  const grants = new Map<string, Answer & { readonly query: URLSearchParams }>();
  let userInfo: object | undefined;
  const exchange = (form: URLSearchParams): object | null => {
    const grant = grants.get(form.get('code') ?? '');
    grants.delete(form.get('code') ?? '');
    const challenge = hash('sha256', form.get('code_verifier') ?? '', 'base64url');
    if (!grant || form.get('client_secret') !== CLIENT.secret || challenge !== grant.query.get('code_challenge'))
      return null;
    if (form.get('redirect_uri') !== grant.query.get('redirect_uri')) return null;
    const iat = Math.floor(Date.now() / 1_000);
    const claims = { iss: issuer, aud: CLIENT.id, sub: '7', iat, exp: iat + 3_600, nonce: grant.query.get('nonce') };
    const signed = `${encode({ alg: 'ES256' })}.${encode({ ...claims, ...grant.claims })}`;
    const key = (grant.isSignedByStranger ? createKeys() : keys).privateKey;
    const signature = sign('sha256', Buffer.from(signed), { key, dsaEncoding: 'ieee-p1363' }).toString('base64url');
    userInfo = grant.userInfo;
    return { token_type: 'bearer', access_token: 'access', id_token: `${signed}.${signature}` };
  };
  const server = createServer(async (request, response) => {
    const form = new URLSearchParams(await text(request));
    if (isBasicOnly && request.url === '/token') {
      const [, secret] = atob(request.headers.authorization?.slice('Basic '.length) ?? '').split(':');
      if (!secret || form.has('client_secret'))
        return void response.writeHead(401, { 'content-type': 'application/json' }).end('{"error":"invalid_client"}');
      form.set('client_secret', decodeURIComponent(secret));
    }
    const routes: Record<string, () => object | null> = {
      '/.well-known/openid-configuration': () => ({
        issuer,
        authorization_endpoint: `${base}/authorize`,
        token_endpoint: `${base}/token`,
        userinfo_endpoint: `${base}/userinfo`,
        jwks_uri: `${base}/keys`,
        id_token_signing_alg_values_supported: ['ES256'],
      }),
      '/keys': () => ({ keys: [keys.publicKey.export({ format: 'jwk' })] }),
      '/token': () => exchange(form),
      '/userinfo': () => ({ sub: '7', ...userInfo }),
    };
    const body = routes[request.url?.replace(/.*(?=\/\.well-known)/, '') ?? '']?.();
    response.writeHead(body ? 200 : 400, { 'content-type': 'application/json' });
    response.end(JSON.stringify(body ?? { error: 'invalid_grant' }));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const base = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const issuer = base + path;
  return {
    issuer,
    /** Does what the sign-in page at `url` would, and returns the query of the redirect. */
    authorize(url: string, answer: Answer): string {
      const query = new URL(url).searchParams;
      const code = crypto.randomUUID();
      grants.set(code, { ...answer, query });
      return `?code=${code}&state=${query.get('state')}`;
    },
    close: () => new Promise((resolve) => server.close(resolve)),
  };
}
