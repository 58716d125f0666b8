// Creates the AWS SDK client for an S3 archive store. The SDK is large, so it is imported on first use.
import type { S3Client } from '@aws-sdk/client-s3';

const CREDENTIALS_CACHE_MS = 60_000;
const AGENT_OPTIONS = { keepAlive: true, maxSockets: 16 };

export type S3Sdk = typeof import('@aws-sdk/client-s3');

export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
}

export interface S3Config {
  /** The server's URL, or null for the AWS endpoint of `region`. */
  readonly endpoint: string | null;
  readonly bucket: string;
  readonly region: string;
  /** The key prefix without leading or trailing slashes. It is empty for the root of the bucket. */
  readonly prefix: string;
  /** Whether the bucket goes in the URL's path instead of its host name. */
  readonly pathStyle: boolean;
  /** Loads PEM certificates to trust instead of the system's. It is called once. */
  readonly ca: (() => Promise<string>) | null;
  /** Called again after a minute, so that rotated credentials take effect. */
  readonly credentials: () => Promise<S3Credentials>;
}

export interface LoadedS3Client {
  readonly sdk: S3Sdk;
  readonly client: S3Client;
}

export async function loadS3Client(config: S3Config): Promise<LoadedS3Client> {
  const endpoint = resolveEndpoint(config);
  const tls = endpoint.protocol === 'https:' && config.ca !== null ? { ca: await config.ca() } : {};
  const sdk = await import('@aws-sdk/client-s3');
  const discard = (): void => {};
  // The SDK fills in omitted options from AWS_* variables, ~/.aws and the instance metadata service. They are all set
  // here, so that windlass.yaml alone decides where requests go and how they are signed.
  const client = new sdk.S3Client({
    endpoint: endpoint.href.replace(/\/$/, ''),
    region: config.region,
    credentials: cacheCredentials(config.credentials),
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
      httpAgent: AGENT_OPTIONS,
      httpsAgent: { ...AGENT_OPTIONS, ...tls },
      socketTimeout: 0,
      // The default logger prints to the console when requests queue for a socket, which is normal here.
      logger: { debug: discard, info: discard, warn: discard, error: discard },
    },
  });
  return { sdk, client };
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

function cacheCredentials(load: S3Config['credentials']): () => Promise<S3Credentials & { readonly expiration: Date }> {
  let cached: { readonly credentials: S3Credentials; readonly loadedMs: number } | null = null;
  return async () => {
    if (cached === null || performance.now() - cached.loadedMs > CREDENTIALS_CACHE_MS)
      cached = { credentials: await load(), loadedMs: performance.now() };
    // The SDK keeps credentials until they expire. Marking them as expired makes it ask this cache for every request.
    return { ...cached.credentials, expiration: new Date(0) };
  };
}
