// Gets temporary S3 credentials from a web identity, container or instance role. The AWS SDK's providers read their
// variables from this process's environment, so the role must be chosen from the same environment.
import { Fault } from '../../../core/fault.ts';
import type { Environment } from '../../http/proxy.ts';
import { TransientError, withDeadline } from '../remote/retry.ts';
import { createS3ProxyOptions, SILENT_LOGGER } from './s3-client.ts';
import type { S3Credentials } from './s3-credentials.ts';

const REQUEST_TIMEOUT_MS = 5_000;
const DEADLINE_MS = 30_000;

export type RoleKind = 'web identity' | 'container' | 'instance';

/**
 * Chooses the kind of role that supplies credentials, in the order of the AWS SDKs. Unlike them, it never tries the
 * instance metadata service unasked, because outside AWS that address may belong to anyone.
 */
export function selectRole(env: Environment, useInstanceRole: boolean): RoleKind | null {
  const isDisabled = env['AWS_EC2_METADATA_DISABLED']?.toLowerCase() === 'true';
  if (useInstanceRole && isDisabled)
    throw new Fault('ARCHIVE_DENIED', 'the S3 store sets instanceRole, but AWS_EC2_METADATA_DISABLED is true');
  if (useInstanceRole) return 'instance';
  if (env['AWS_WEB_IDENTITY_TOKEN_FILE'] && env['AWS_ROLE_ARN']) return 'web identity';
  if (env['AWS_CONTAINER_CREDENTIALS_RELATIVE_URI'] || env['AWS_CONTAINER_CREDENTIALS_FULL_URI']) return 'container';
  return env['AWS_EC2_METADATA_SERVICE_ENDPOINT'] && !isDisabled ? 'instance' : null;
}

/** Throws ARCHIVE_DENIED if the issuer refuses or a token file is unreadable, and otherwise TransientError. */
export async function loadRoleCredentials(role: RoleKind, region: string): Promise<S3Credentials> {
  try {
    const provider = await createProvider(role, region);
    const { accessKeyId, secretAccessKey, sessionToken, expiration } = await withDeadline(DEADLINE_MS, undefined, () =>
      provider(),
    );
    return {
      accessKeyId,
      secretAccessKey,
      ...(sessionToken ? { sessionToken } : {}),
      ...(expiration && Number.isFinite(expiration.getTime()) ? { expiration } : {}),
    };
  } catch (error) {
    throw error instanceof Fault ? error : mapRoleError(role, error);
  }
}

/** Each call creates a new provider, because a reused one would answer from its own cache. */
async function createProvider(role: RoleKind, region: string) {
  const options = { logger: SILENT_LOGGER, timeout: REQUEST_TIMEOUT_MS, maxRetries: 0 };
  if (role === 'instance') return (await import('@smithy/credential-provider-imds')).fromInstanceMetadata(options);
  if (role === 'container') return (await import('@aws-sdk/credential-provider-http')).fromHttp(options);
  const { env } = process;
  const endpoint = env['AWS_ENDPOINT_URL_STS'] || env['AWS_ENDPOINT_URL'] || `https://sts.${region}.amazonaws.com`;
  if (!URL.canParse(endpoint))
    throw new Fault('ARCHIVE_DENIED', 'AWS_ENDPOINT_URL_STS or AWS_ENDPOINT_URL is not a valid URL');
  const agent = { keepAlive: false, ...createS3ProxyOptions(new URL(endpoint), env) };
  return (await import('@aws-sdk/credential-provider-web-identity')).fromTokenFile({
    logger: SILENT_LOGGER,
    roleSessionName: env['AWS_ROLE_SESSION_NAME'] || 'windlass',
    clientConfig: {
      endpoint,
      region,
      // The mode `auto`, which the environment could select, asks the instance metadata service.
      defaultsMode: 'standard',
      maxAttempts: 1,
      requestHandler: { httpAgent: agent, httpsAgent: agent, socketTimeout: DEADLINE_MS, logger: SILENT_LOGGER },
    },
  });
}

/** The error is not kept as the cause, because it may hold the response with the credentials. */
function mapRoleError(role: RoleKind, error: unknown): Error {
  const { message, path, statusCode, $metadata } = error as NodeJS.ErrnoException & {
    readonly statusCode?: number;
    readonly $metadata?: { readonly httpStatusCode?: number };
  };
  const status = statusCode ?? $metadata?.httpStatusCode;
  // A parser's error message quotes its input, which may hold the credentials, so that message is not shown.
  const isMalformed = error instanceof SyntaxError || status === 200;
  const detail = isMalformed ? 'the response is malformed' : String(message).replace(/[^\x20-\x7e]+/g, ' ');
  const text = `cannot get the credentials of the ${role} role: ${detail.slice(0, 300)}`;
  // The container provider gives no status, but adds the field `Code` for a 4xx response.
  const isRefused =
    status === undefined
      ? path !== undefined || 'Code' in Object(error)
      : status >= 400 && status < 500 && status !== 429;
  return isRefused ? new Fault('ARCHIVE_DENIED', text) : new TransientError(text);
}
