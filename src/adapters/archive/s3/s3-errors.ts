// Converts S3 error responses and network failures to Faults, or to transient errors that are retried.
import { Fault } from '../../../core/fault.ts';
import { TransientError } from '../remote/retry.ts';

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
 * signed request in it, including the session token.
 */
export function mapS3ResponseError(error: unknown, response: S3ResponseHead, summary: string): Error {
  const status = response.statusCode;
  // Only an S3 error document sets `Code`. For a proxy's error page, the status is all that is known.
  const { Code, name, message } = error as Error & { readonly Code?: unknown };
  const code = sanitize(Code, 80);
  const detail = code
    ? `the server responded with ${status} ${code}: ${sanitize(message, 200)}`
    : `the server responded with ${status} and no valid S3 document`;
  if (code === 'NoSuchBucket') return new Fault('ARCHIVE_DENIED', `${summary}: no such bucket`);
  if (NO_SPACE_CODES.has(code) || status === 507) return new Fault('ARCHIVE_NO_SPACE', `${summary}: ${detail}`);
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
  if (status >= 300 && status < 400) {
    const region = sanitize(response.headers['x-amz-bucket-region'], 64);
    const location = region ? `in region ${region}` : 'at another endpoint';
    return new Fault('ARCHIVE_DENIED', `${summary}: the bucket is ${location}: ${detail}`);
  }
  return new S3ResponseFault(`${summary}: ${detail}`, status, code);
}

/** Treats every network failure as transient, except an abort, a certificate error and a proxy's refusal. */
export function mapS3NetworkError(error: unknown, signal: AbortSignal): unknown {
  if (signal.aborted) return signal.reason instanceof Error ? signal.reason : error;
  const { code, message, statusCode } = error as NodeJS.ErrnoException & { readonly statusCode?: number };
  if (code === 'ERR_PROXY_TUNNEL' && (statusCode === 403 || statusCode === 407))
    return new Fault('ARCHIVE_DENIED', `the proxy refused the connection to the S3 server with status ${statusCode}`);
  if (/^(ERR_TLS|CERT_|DEPTH_ZERO|SELF_SIGNED|UNABLE_TO_|ERR_SSL)/.test(code ?? ''))
    return new Fault('ARCHIVE_DENIED', `the certificate of the S3 server is not trusted: ${message}`, { cause: error });
  return new TransientError(message || String(code), { cause: error });
}

const sanitize = (text: unknown, maxLength: number): string =>
  typeof text === 'string' ? text.replace(/[^\x20-\x7e]+/g, ' ').slice(0, maxLength) : '';
