// Turns any error that a handler throws into a status and a redacted JSON body.
import { unescape as decodePercent } from 'node:querystring';
import { HTTPException } from 'hono/http-exception';
import { Fault, type FaultCode, type FaultData } from '../core/fault.ts';
import { redactJson } from '../core/redact-json.ts';
import type { Diagnostic } from '../core/spec/diagnostic.ts';
import type { Log } from '../core/status/log-entry.ts';
import { UsageError } from '../core/usage-error.ts';

/** The codes that only the server uses. All other errors have the code that the CLI prints. */
const HTTP_STATUSES = {
  USAGE: 400,
  UNAUTHORIZED: 401,
  FORBIDDEN: 403,
  CROSS_SITE: 403,
  NOT_FOUND: 404,
  METHOD_NOT_ALLOWED: 405,
  BODY_TOO_LARGE: 413,
  RATE_LIMITED: 429,
  UNAVAILABLE: 503,
} as const;

export type HttpErrorCode = keyof typeof HTTP_STATUSES;

export interface ErrorBody {
  readonly error: {
    readonly code: string;
    readonly message: string;
    /** The next step. */
    readonly help: string;
    readonly data?: FaultData;
    readonly diagnostics?: readonly Diagnostic[];
  };
}

export class HttpError extends Error {
  override readonly name = 'HttpError';
  readonly code: HttpErrorCode;
  readonly help: string;
  readonly headers: Readonly<Record<string, string>>;

  constructor(code: HttpErrorCode, message: string, help: string, headers: Readonly<Record<string, string>> = {}) {
    super(message);
    this.code = code;
    this.help = help;
    this.headers = headers;
  }
}

export const refuseBusy = (message: string): HttpError =>
  new HttpError('UNAVAILABLE', message, 'try again shortly', { 'Retry-After': '5' });

const FAULT_STATUSES: Partial<Record<FaultCode, number>> = {
  USAGE: 400,
  NOT_FOUND: 404,
  ARCHIVE_MISSING: 404,
  LOCK_HELD: 409,
  PLAN_STALE: 409,
};

export interface ErrorReporting {
  readonly log: Log;
  readonly redact: (text: string) => string;
}

/** The details of a bug go to the log, never to the client. Pass the request's `url` if the error may quote it. */
export function describeError(
  error: unknown,
  { log, redact }: ErrorReporting,
  url?: string,
): { status: number; body: ErrorBody } {
  const reply = (status: number, fields: ErrorBody['error']) => ({
    status,
    body: redactJson({ error: fields }, url && (status === 400 || status === 404) ? spareEchoes(redact, url) : redact),
  });
  if (error instanceof HttpError)
    return reply(HTTP_STATUSES[error.code], { code: error.code, message: error.message, help: error.help });
  if (error instanceof Fault) {
    const { code, message, help, data, retry } = error;
    const status = FAULT_STATUSES[code] ?? (retry === 'retry' || code === 'CANCELLED' ? 503 : 409);
    return reply(status, { code, message, help, ...(Object.keys(data).length > 0 && { data }) });
  }
  if (error instanceof UsageError || (error instanceof HTTPException && error.status < 500))
    return reply(400, { code: 'USAGE', message: error.message, help: 'see /api/v1/openapi.json' });
  if (error instanceof Error && 'diagnostics' in error) {
    const diagnostics = error.diagnostics as readonly Diagnostic[];
    return reply(422, { code: 'USAGE', message: error.message, help: 'run `windlass validate`', diagnostics });
  }
  const detail = error instanceof Error ? (error.stack ?? error.message) : String(error);
  log({ level: 'error', message: `internal error in the HTTP server: ${detail}` });
  return reply(500, {
    code: 'BUG',
    message: 'internal error',
    help: "this is a bug in Windlass; please report it with the lines in the controller's log",
  });
}

export function toErrorResponse(error: unknown, reporting: ErrorReporting, url?: string): Response {
  const { status, body } = describeError(error, reporting, url);
  return Response.json(body, { status, headers: error instanceof HttpError ? error.headers : {} });
}

type Redact = (text: string) => string;

/** Returns a `redact` that leaves the URL's own values as they are, or an error would confirm a guessed secret. */
export function spareEchoes(redact: Redact, url: string): Redact {
  const { pathname, searchParams } = new URL(url);
  const values = [...pathname.split('/').map((segment) => decodePercent(segment)), ...[...searchParams].flat()];
  // Only a URL value that contains a whole secret stays unredacted. Skipping any other could split a secret into parts
  // that the redaction no longer recognizes.
  const echoes = [...new Set(values.flatMap((value) => [value, ...value.split('@')]))]
    .filter((value) => redact(value) !== value)
    .sort((a, b) => b.length - a.length);
  const redactAround = (text: string): string => {
    const echo = echoes.find((value) => text.includes(value));
    return echo === undefined ? redact(text) : text.split(echo).map(redactAround).join(echo);
  };
  return redactAround;
}
