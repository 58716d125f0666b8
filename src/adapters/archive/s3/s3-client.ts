// Creates the AWS SDK client for an S3 archive store. The SDK is large, so it is imported on first use.

import type { S3Client } from '@aws-sdk/client-s3';
import type { S3StoreLocation } from '../../../core/archive/store-config.ts';
import { Fault } from '../../../core/fault.ts';
import { createProxyOptions, type Environment, type ProxyOptions, S3_PROXY_VARIABLES } from '../../http/proxy.ts';
import type { UploadLimit } from '../upload-limit.ts';
import { cacheCredentials, type S3Credentials } from './s3-credentials.ts';

const AGENT_OPTIONS = { keepAlive: true, maxSockets: 16 };

const discard = (): void => {};
/** The SDK's default logger prints to the console, for example when requests queue for a socket. */
export const SILENT_LOGGER = { debug: discard, info: discard, warn: discard, error: discard };

export type S3Sdk = typeof import('@aws-sdk/client-s3');

export interface S3Config extends Pick<S3StoreLocation, 'endpoint' | 'bucket' | 'region' | 'prefix' | 'pathStyle'> {
  /** Loads PEM certificates to trust instead of the system's. It is called once. */
  readonly ca: (() => Promise<string>) | null;
  /** Called again before the credentials expire, or after a minute if they never do. */
  readonly credentials: () => Promise<S3Credentials>;
  /** The source of the proxy variables. Without it, the connection is direct. */
  readonly env?: Environment;
  readonly uploadLimit?: UploadLimit | undefined;
}

export interface LoadedS3Client {
  readonly sdk: S3Sdk;
  readonly client: S3Client;
}

export async function loadS3Client(config: S3Config): Promise<LoadedS3Client> {
  const endpoint = resolveEndpoint(config);
  const tls = endpoint.protocol === 'https:' && config.ca !== null ? { ca: await config.ca() } : {};
  const sdk = await import('@aws-sdk/client-s3');
  const agent = { ...AGENT_OPTIONS, ...createS3ProxyOptions(new URL(formatS3Url(config)), config.env ?? {}) };
  const getCredentials = cacheCredentials(config.credentials);
  // The SDK fills in omitted options from AWS_* variables, ~/.aws and the instance metadata service. They are all set
  // here, so that only `config` decides where requests go and how they are signed.
  const client = new sdk.S3Client({
    endpoint: endpoint.href.replace(/\/$/, ''),
    region: config.region,
    // The SDK keeps credentials until they expire. Marking them as expired makes it ask the cache for every request.
    credentials: async () => ({ ...(await getCredentials()), expiration: new Date(0) }),
    forcePathStyle: config.pathStyle,
    defaultsMode: 'standard',
    authSchemePreference: ['sigv4'],
    sigv4aSigningRegionSet: [config.region],
    disableClockSkewCorrection: true,
    disableS3ExpressSessionAuth: true,
    useArnRegion: false,
    useDualstackEndpoint: false,
    useFipsEndpoint: false,
    userAgentAppId: 'windlass',
    // S3Connection owns retries and deadlines, because they must also cover reading the response body.
    retryMode: 'standard',
    maxAttempts: 1,
    // Not every S3-compatible server supports these extras. The signature already covers each body's SHA-256.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    expectContinueHeader: false,
    requestHandler: {
      httpAgent: agent,
      httpsAgent: { ...agent, ...tls },
      socketTimeout: 0,
      logger: SILENT_LOGGER,
    },
  });
  return { sdk, client };
}

export function createS3ProxyOptions(target: URL, env: Environment): ProxyOptions {
  const createFault = (problem: string): Fault =>
    new Fault('ARCHIVE_DENIED', `cannot reach ${target.host}: ${problem}`);
  return createProxyOptions(target, env, S3_PROXY_VARIABLES, createFault);
}

/** Formats the store's URL, without credentials, for messages. */
export function formatS3Url(config: S3Config): string {
  const url = resolveEndpoint(config);
  if (!url.pathname.endsWith('/')) url.pathname += '/';
  if (config.pathStyle) url.pathname += `${config.bucket}/`;
  else url.hostname = `${config.bucket}.${url.hostname}`;
  return `${url.origin}${url.pathname}${config.prefix}`;
}

const resolveEndpoint = ({ endpoint, region }: S3Config): URL =>
  new URL(endpoint ?? `https://s3.${region}.amazonaws.com`);
