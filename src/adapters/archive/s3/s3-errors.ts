// Converts S3 error responses and network failures to Faults, or to transient errors that are retried.
import { Fault } from '../../../core/fault.ts';
import { hasWording, matchWording } from '../../../core/wording.ts';
import { TransientError } from '../remote/retry.ts';
import { S3_WORDINGS } from './s3-wordings.ts';

const TRANSIENT_STATUSES: ReadonlySet<number> = new Set([408, 429, 500, 502, 503, 504]);
const TRANSIENT_CODES: ReadonlySet<string> = new Set([
  'RequestTimeout',
  'SlowDown',
  'ServiceUnavailable',
  'InternalError',
  'OperationAborted',
  'ConditionalRequestConflict',
]);
const NO_SPACE_CODES: ReadonlySet<string> = new Set([
  'QuotaExceeded',
  'XMinioStorageFull',
  'XMinioAdminBucketQuotaExceeded',
  'InsufficientStorage',
  'InsufficientCapacity',
]);
/** Some servers name their region in every error, so only these codes and a redirect can mean that it is the cause. */
const REGION_CODES: ReadonlySet<string> = new Set([
  'AuthorizationHeaderMalformed',
  'IllegalLocationConstraintException',
]);

/** S3's answer to a GET of an object in Glacier, Deep Archive or an archive tier of Intelligent-Tiering. */
export const IN_COLD_STORAGE = 'InvalidObjectState';

/** Cloudflare R2's answer, with status 409, to deleting or overwriting an object under a bucket lock. */
export const OBJECT_LOCKED = 'ObjectLockedByBucketPolicy';

export interface S3ResponseHead {
  readonly statusCode: number;
  readonly headers: Readonly<Record<string, string | undefined>>;
}

/** An error response whose meaning depends on the request, such as NoSuchKey. Callers catch the ones they expect. */
export class S3ResponseFault extends Fault {
  readonly status: number;
  readonly s3Code: string;

  constructor(message: string, status: number, s3Code: string, code: Fault['code'] = 'ARCHIVE_FAILED') {
    super(code, message);
    this.status = status;
    this.s3Code = s3Code;
  }
}

export const hasS3Status = (error: unknown, status: number): boolean =>
  error instanceof S3ResponseFault && error.status === status;

export const hasS3Code = (error: unknown, code: string): boolean =>
  error instanceof S3ResponseFault && error.s3Code === code;

/** Whether the server does not support the request, or the credentials do not allow it. */
export const isS3Refusal = (error: unknown): boolean =>
  error instanceof S3ResponseFault || (error instanceof Fault && error.code === 'ARCHIVE_DENIED');

/**
 * Classifies the error that the SDK threw for a response. That error is not kept as the cause, because S3 can echo the
 * signed request in it, including the session token. `region` is the one for which the request was signed.
 */
export function mapS3ResponseError(error: unknown, response: S3ResponseHead, summary: string, region: string): Error {
  const status = response.statusCode;
  // Only an S3 error document sets `Code`. For a proxy's error page, the status is all that is known.
  const { Code, Region, name, message } = error as Error & { readonly Code?: unknown; readonly Region?: unknown };
  const [code, text] = [sanitize(Code, 80), sanitize(message, 400)];
  const detail = code
    ? `the server responded with ${status} ${code}: ${text}`
    : `the server responded with ${status} and no valid S3 document`;
  if (code === 'NoSuchBucket') return new Fault('ARCHIVE_DENIED', `${summary}: no such bucket`);
  if (NO_SPACE_CODES.has(code) || status === 507 || hasWording(S3_WORDINGS.full, text))
    return new Fault('ARCHIVE_NO_SPACE', `${summary}: ${detail}`);
  if (hasWording(S3_WORDINGS.trafficCap, text)) return new Fault('ARCHIVE_UNREACHABLE', `${summary}: ${detail}`);
  const isRedirect = status >= 300 && status < 400;
  const named = isRedirect || REGION_CODES.has(code) ? (response.headers['x-amz-bucket-region'] ?? Region) : undefined;
  const needed = sanitize(named ?? matchWording(S3_WORDINGS.region, text)?.[1], 64);
  if (/^[\w-]+$/.test(needed) && needed !== region)
    return new Fault('ARCHIVE_DENIED', `${summary}: the bucket needs \`region: ${needed}\`; ${detail}`, {
      data: { region: needed },
    });
  // The SDK names its error InternalError when a copy or a multipart completion ends with an empty body.
  if (TRANSIENT_CODES.has(code || name) || TRANSIENT_STATUSES.has(status)) return new TransientError(detail);
  if (code === IN_COLD_STORAGE) {
    const problem = "the object is in cold storage, such as Glacier; restore it with the provider's tools first";
    return new S3ResponseFault(`${summary}: ${problem}`, status, code, 'ARCHIVE_DENIED');
  }
  if (code === OBJECT_LOCKED) return new S3ResponseFault(`${summary}: ${detail}`, status, code, 'ARCHIVE_DENIED');
  if (status === 401 || status === 403 || status === 407) {
    const help = code === 'RequestTimeTooSkewed' ? "; check this host's clock" : '';
    return new Fault('ARCHIVE_DENIED', `${summary}: ${detail}${help}`);
  }
  if (isRedirect) return new Fault('ARCHIVE_DENIED', `${summary}: Windlass follows no redirect: ${detail}`);
  return new S3ResponseFault(`${summary}: ${detail}`, status, code);
}

/** Treats every network failure as transient, except an abort, a certificate error and a proxy's refusal. */
export function mapS3NetworkError(error: unknown, signal: AbortSignal): unknown {
  if (signal.aborted) return signal.reason instanceof Error ? signal.reason : error;
  const { code, message, statusCode } = error as NodeJS.ErrnoException & { readonly statusCode?: number };
  if (code === 'ERR_PROXY_TUNNEL' && (statusCode === 403 || statusCode === 407))
    return new Fault('ARCHIVE_DENIED', `the proxy refused the connection to the S3 server with status ${statusCode}`);
  if (/^(ERR_TLS|CERT_|DEPTH_ZERO|SELF_SIGNED|UNABLE_TO_|ERR_SSL)/.test(code ?? ''))
    return new Fault('ARCHIVE_DENIED', `the TLS handshake with the S3 server failed: ${message}`, { cause: error });
  return new TransientError(message || String(code), { cause: error });
}

const sanitize = (text: unknown, maxLength: number): string =>
  typeof text === 'string' ? text.replace(/[^\x20-\x7e]+/g, ' ').slice(0, maxLength) : '';
