// Signs people in at an OpenID Connect provider, with the authorization code flow and PKCE.
import * as oidc from 'openid-client';
import { readAtMost } from '../../core/async/read-at-most.ts';
import { getErrorMessage } from '../../core/fault.ts';
import { asMap } from '../../core/json.ts';
import type { IdentityProvider, IdentityProviderOptions } from '../../core/sign-in/identity-provider.ts';
import { readPerson } from '../../core/sign-in/roles.ts';
import { readSmallFile } from '../files/small-file.ts';
import { loadTrust, openRequest } from '../http/outbound.ts';
import { redactor } from '../process/redact.ts';

const TIMEOUT_MS = 15_000;
const MAX_RESPONSE_BYTES = 1024 * 1024;
const MAX_SECRET_BYTES = 16 * 1024;
/** Anyone can start a sign-in, so the provider is asked for its metadata at most this often. */
const DISCOVERY_INTERVAL_MS = 5_000;

/** Contacts the provider only when someone signs in, so that its outage affects nothing else. */
export function createIdentityProvider(options: IdentityProviderOptions): IdentityProvider {
  const discovered = new Map<boolean, { readonly configuration: Promise<oidc.Configuration>; readonly atMs: number }>();
  let prefersBasic = false;
  const configure = (usesBasic = prefersBasic): Promise<oidc.Configuration> => {
    let latest = discovered.get(usesBasic);
    if (!latest || performance.now() - latest.atMs > DISCOVERY_INTERVAL_MS)
      latest = { configuration: discover(options, usesBasic), atMs: performance.now() };
    discovered.set(usesBasic, latest);
    return latest.configuration;
  };
  return {
    begin: (redirectUrl, { state, nonce, codeVerifier }) =>
      explainFailure(async () => {
        const configuration = await configure();
        // Some providers refuse a scope that they do not know.
        const hasGroups = configuration.serverMetadata().scopes_supported?.includes('groups');
        const scopes = options.scopes ?? ['email', 'profile', ...(hasGroups ? ['groups'] : [])];
        return oidc.buildAuthorizationUrl(configuration, {
          redirect_uri: redirectUrl,
          scope: [...new Set(['openid', ...scopes])].join(' '),
          state,
          nonce,
          code_challenge: await oidc.calculatePKCECodeChallenge(codeVerifier),
          code_challenge_method: 'S256',
        }).href;
      }),
    finish: (answer, { state, nonce, codeVerifier }) =>
      explainFailure(async () => {
        const configuration = await configure();
        const checks = { expectedState: state, expectedNonce: nonce, pkceCodeVerifier: codeVerifier };
        const exchange = async (usesBasic: boolean) => {
          const tokens = await oidc.authorizationCodeGrant(await configure(usesBasic), answer, checks);
          prefersBasic = usesBasic;
          return tokens;
        };
        // If the provider refuses the client, the other way to send its secret is tried, because the metadata does not
        // say which one the client is registered for. A refused client has not used up its authorization code.
        const usedBasic = prefersBasic;
        const tokens = await exchange(usedBasic).catch((error: unknown) => {
          if (options.clientSecretFile === undefined || !isClientRefused(error)) throw error;
          return exchange(!usedBasic);
        });
        const claims = tokens.claims();
        if (!claims) throw new Error('the answer has no ID token');
        // Some providers keep the ID token small, and give `email_verified` and the groups only at the userinfo
        // endpoint.
        const isComplete = 'email_verified' in claims && options.groupsClaim in claims;
        const userInfo =
          isComplete || !configuration.serverMetadata().userinfo_endpoint
            ? {}
            : await oidc.fetchUserInfo(configuration, tokens.access_token, claims.sub);
        return readPerson(claims.sub, [claims, userInfo], options.groupsClaim);
      }),
  };
}

function isClientRefused(error: unknown): boolean {
  const { status, error: code } = asMap(error);
  return status === 401 || code === 'invalid_client' || code === 'unauthorized_client';
}

/** Returns the provider's own name if discovery failed because it differs from the configured one. */
function getPublishedIssuer(error: unknown): unknown {
  const { attribute, body } = asMap(asMap(error)['cause']);
  return attribute === 'issuer' && asMap(body)['issuer'];
}

async function discover(options: IdentityProviderOptions, usesBasic: boolean): Promise<oidc.Configuration> {
  const issuer = new URL(options.issuer);
  const secret = options.clientSecretFile === undefined ? null : await readClientSecret(options.clientSecretFile);
  const authenticate: oidc.ClientAuth = (server, ...rest) => {
    if (secret === null) return oidc.None()(server, ...rest);
    // Providers disagree on how to encode the ID and the secret in a Basic header, so the body is tried first.
    const takesBody = server.token_endpoint_auth_methods_supported?.includes('client_secret_post');
    const takesHeader = server.token_endpoint_auth_methods_supported?.includes('client_secret_basic');
    const isBasic = usesBasic || (takesHeader && !takesBody);
    return (isBasic ? oidc.ClientSecretBasic : oidc.ClientSecretPost)(secret)(server, ...rest);
  };
  const ask = (url: URL) =>
    oidc.discovery(url, options.clientId, undefined, authenticate, {
      [oidc.customFetch]: createFetch(options.caFile),
      timeout: TIMEOUT_MS / 1_000,
      execute: [oidc.enableNonRepudiationChecks, ...(issuer.protocol === 'http:' ? [oidc.allowInsecureRequests] : [])],
    });
  const otherSpelling = issuer.href.endsWith('/') ? issuer.href.slice(0, -1) : `${issuer.href}/`;
  return ask(issuer).catch((error: unknown) => {
    if (getPublishedIssuer(error) !== otherSpelling) throw error;
    return ask(new URL(otherSpelling));
  });
}

async function readClientSecret(file: string): Promise<string> {
  const createError = (reason: string): Error => new Error(`api.oidc.clientSecretFile ${file} ${reason}`);
  const secret = (await readSmallFile(file, MAX_SECRET_BYTES, createError)).trim();
  if (secret === '') throw createError('is empty');
  redactor.add(secret);
  return secret;
}

/** Unlike the built-in `fetch`, this uses the proxy variables and the system's CAs, and limits the response. */
function createFetch(caFile: string | undefined): oidc.CustomFetch {
  const createError = (problem: string): Error => new Error(problem);
  return async (url, { method, headers, body, signal = AbortSignal.timeout(TIMEOUT_MS) }) => {
    const response = await openRequest(
      { method, url: new URL(url), headers, body: body?.toString(), signal },
      { env: process.env, trust: await loadTrust(caFile, createError), timeoutMs: TIMEOUT_MS, createError },
    );
    const bytes = await readAtMost(response, MAX_RESPONSE_BYTES);
    if (bytes === null) throw new Error(`the answer of ${url} is larger than 1 MiB`);
    return new Response(bytes.length > 0 ? bytes : null, {
      status: response.statusCode ?? 502,
      headers: Object.entries(response.headers).map(([name, value]): [string, string] => [name, String(value)]),
    });
  };
}

/**
 * Runs `work`, and rethrows a failure with its details in the message. The OIDC library's own messages are general, and
 * the details are in the fields and causes of its errors.
 */
async function explainFailure<Result>(work: () => Promise<Result>): Promise<Result> {
  try {
    return await work();
  } catch (error) {
    const { cause, error: code, error_description: description } = error as oidc.ResponseBodyError;
    const issuer = getPublishedIssuer(error);
    const details = [
      getErrorMessage(error),
      code,
      description,
      cause instanceof Error && cause.message,
      cause instanceof Response && `status ${cause.status}`,
      issuer && `the provider calls itself ${issuer}`,
    ];
    // An error of the connection may quote the proxy's URL.
    throw new Error(
      details
        .filter(Boolean)
        .join(': ')
        .replace(/\/\/[^\s/]*@/g, '//'),
    );
  }
}
