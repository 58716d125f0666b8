// Asks a registry for a manifest's digest with HEAD. The engine can only GET a manifest, which Docker Hub counts as a
// pull. This is a shortcut: whatever it cannot answer is left to the engine, which also words the errors.
import type { IncomingMessage } from 'node:http';
import { readAtMost } from '../../core/async/read-at-most.ts';
import { parseJsonMap } from '../../core/json.ts';
import { loadTrust, openRequest } from '../http/outbound.ts';
import type { Environment } from './api/endpoint.ts';
import type { Credentials } from './registry-auth.ts';

export interface ManifestQuery {
  /** The registry's URL without a path. */
  readonly origin: string;
  readonly repository: string;
  /** A tag or a digest. */
  readonly reference: string;
  readonly credentials: Credentials | null;
  /** Supplies the proxy variables. */
  readonly environment: Environment;
  readonly signal: AbortSignal;
}

export const DOCKER_HUB_ORIGIN = 'https://registry-1.docker.io';
const DOCKER_HUB_TOKEN_ORIGIN = 'https://auth.docker.io';

const TIMEOUT_MS = 10_000;
const MAX_TOKEN_BYTES = 64 * 1024;
/**
 * The manifest types that a Docker engine accepts. If one were left out, a registry could answer with another manifest,
 * and so with another digest, than the engine gets.
 */
const MANIFEST_TYPES = [
  'application/vnd.oci.image.index.v1+json',
  'application/vnd.docker.distribution.manifest.list.v2+json',
  'application/vnd.oci.image.manifest.v1+json',
  'application/vnd.docker.distribution.manifest.v2+json',
].join(', ');

/** Returns null unless the registry names a digest, and throws if it cannot be reached. It follows no redirect. */
export async function headManifest(unlimited: ManifestQuery): Promise<string | null> {
  const query = { ...unlimited, signal: AbortSignal.any([unlimited.signal, AbortSignal.timeout(TIMEOUT_MS)]) };
  const url = new URL(`/v2/${query.repository}/manifests/${query.reference}`, query.origin);
  const head = async (headers: Readonly<Record<string, string>>): Promise<IncomingMessage> =>
    (await send(query, 'HEAD', url, { accept: MANIFEST_TYPES, ...headers })).resume();
  let response = await head({});
  if (response.statusCode === 401) {
    const authorization = await answerChallenge(query, response.headers['www-authenticate'] ?? '');
    if (authorization === null) return null;
    response = await head({ authorization });
  }
  const digest = response.headers['docker-content-digest'];
  return response.statusCode === 200 && typeof digest === 'string' ? digest : null;
}

async function send(
  { environment, signal }: ManifestQuery,
  method: string,
  url: URL,
  headers: Readonly<Record<string, string>>,
  body?: string,
): Promise<IncomingMessage> {
  const createError = (problem: string): Error => new Error(problem);
  const trust = url.protocol === 'https:' ? await loadTrust(undefined, createError) : {};
  const request = { method, url, headers: { 'user-agent': 'windlass', ...headers }, body, signal };
  return openRequest(request, { env: environment, trust, timeoutMs: TIMEOUT_MS, createError });
}

const toBasicAuth = (credentials: Credentials | null): string | null =>
  credentials?.password
    ? `Basic ${Buffer.from(`${credentials.username ?? ''}:${credentials.password}`).toString('base64')}`
    : null;

/** Returns the Authorization header for the registry. A token service on another host gets no credentials. */
async function answerChallenge(query: ManifestQuery, challenge: string): Promise<string | null> {
  if (/^basic\b/i.test(challenge)) return toBasicAuth(query.credentials);
  const readParameter = (name: string): string | undefined =>
    new RegExp(`[ ,]${name}="([^"]*)"`, 'i').exec(challenge)?.[1];
  const realm = /^bearer /i.test(challenge) ? URL.parse(readParameter('realm') ?? '') : null;
  if (realm === null) return null;
  const registry = new URL(query.origin);
  const isSameHost = realm.hostname === registry.hostname;
  if (realm.protocol !== 'https:' && !(isSameHost && realm.protocol === registry.protocol)) return null;
  const isOwn = isSameHost || (query.origin === DOCKER_HUB_ORIGIN && realm.origin === DOCKER_HUB_TOKEN_ORIGIN);
  const service = readParameter('service');
  const parameters = { ...(service === undefined ? {} : { service }), scope: `repository:${query.repository}:pull` };
  const response = await requestToken({ ...query, credentials: isOwn ? query.credentials : null }, realm, parameters);
  const body = parseJsonMap((await readAtMost(response, MAX_TOKEN_BYTES))?.toString('utf8') ?? '');
  const token = body?.['token'] ?? body?.['access_token'];
  return response.statusCode === 200 && typeof token === 'string' ? `Bearer ${token}` : null;
}

function requestToken(
  query: ManifestQuery,
  realm: URL,
  parameters: Readonly<Record<string, string>>,
): Promise<IncomingMessage> {
  const refreshToken = query.credentials?.identitytoken;
  if (refreshToken) {
    const grant = { grant_type: 'refresh_token', refresh_token: refreshToken, client_id: 'windlass' };
    const form = new URLSearchParams({ ...parameters, ...grant }).toString();
    return send(query, 'POST', realm, { 'content-type': 'application/x-www-form-urlencoded' }, form);
  }
  const url = new URL(realm);
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  const authorization = toBasicAuth(query.credentials);
  return send(query, 'GET', url, authorization === null ? {} : { authorization });
}
