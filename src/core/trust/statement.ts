// Parses, verifies and formats statements: signed commits or tags whose eight trailers state the signer's intent.

import { toSafeLine } from '../escape-text.ts';
import { getErrorMessage } from '../fault.ts';
import { formatInstant, parseInstant } from '../spec/kinds/request.ts';
import type { IgnoredCode, StatementRefusalCode } from './authorisation-codes.ts';
import { decodeUtf8 } from './policy/policy-file.ts';
import { findSignerPrincipal, type PolicySigners } from './policy/policy-signers.ts';
import { readGitObject } from './signature/git-object.ts';
import { quote } from './signature/refusal.ts';
import { type RawGitObject, type SignatureVerification, verifyObjectSignature } from './signature/verify-signature.ts';

export const STATEMENT_TYPES = ['request', 'approve', 'reject', 'withdraw', 'policy'] as const;
export type StatementType = (typeof STATEMENT_TYPES)[number];

/** The values of a statement's trailers. */
export interface StatementClaims {
  readonly type: StatementType;
  readonly fleet: string;
  /** The full ref name, such as `refs/heads/main`. */
  readonly ref: string;
  readonly environment: string;
  /** The hex SHA-256 of the request or policy file, without the trailer's `sha256:` prefix. */
  readonly subject: string;
  /** The hex SHA-256 of the policy in effect at signing. For a policy statement, that is the previous version. */
  readonly policy: string;
  readonly expiresMs: number;
  readonly nonce: string;
}

export interface Statement extends StatementClaims {
  /** The hex SHA-256 of the signed payload. The same payload under another commit ID is the same statement. */
  readonly id: string;
  /** The object ID of the commit or tag. */
  readonly oid: string;
  readonly carrier: 'commit' | 'tag';
  /** The owner of the signing key. The author and committer names are not used. */
  readonly principal: string;
  readonly fingerprint: string;
  /** The date of the committer or tagger. */
  readonly datedMs: number;
}

/** A parsed but unverified statement. `none` is an ordinary object without Windlass trailers. */
export type StatementParse =
  | { readonly kind: 'none' }
  | {
      readonly kind: 'claims';
      readonly claims: StatementClaims;
      readonly carrier: 'commit' | 'tag';
      readonly datedMs: number;
    }
  | { readonly kind: 'refused'; readonly reason: IgnoredCode; readonly detail: string };

export type StatementVerification =
  | { readonly kind: 'none'; readonly oid: string }
  | {
      readonly kind: 'statement';
      readonly statement: Statement;
      /** The digest of the policy whose keys verified the statement. */
      readonly verifiedByPolicy: string;
      readonly verifiedAtMs: number;
    }
  | {
      readonly kind: 'refused';
      readonly oid: string;
      /** Null when the object could not be read. */
      readonly statementId: string | null;
      readonly reason: IgnoredCode;
      /** A human-readable explanation. */
      readonly detail: string;
      /** The unverified trailers, for diagnostics only, or null if they could not be parsed. */
      readonly claims: StatementClaims | null;
      /**
       * The unverified subjects found anywhere in the message, for example after a squash merge. For diagnostics only.
       */
      readonly mentions: readonly string[];
      /** The unverified statements that the message quotes, to recognise what a squash or rebase copied. */
      readonly quotes?: readonly QuotedStatement[];
    };

type QuotedStatement = Pick<StatementClaims, 'subject' | 'nonce'>;

const KEYS = ['Type', 'Fleet', 'Ref', 'Environment', 'Subject', 'Policy', 'Expires', 'Nonce'] as const;
type Key = (typeof KEYS)[number];

/** Matches control characters other than tab and LF, and invisible, bidirectional and blank-looking characters. */
const INVISIBLE_CHARACTER = /(?![\t\n])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/u;

const MAX_STATEMENT_BYTES = 1024 * 1024;
/**
 * Statements that sign a policy have a lower size limit, because controllers read them before deploying, and anyone can
 * push many of them.
 */
const MAX_POLICY_STATEMENT_BYTES = 64 * 1024;
/** These patterns match anything that resembles a Windlass trailer, even if quoted, indented or in another case. */
const MENTIONS_WINDLASS = /windlass-[a-z]/i;
const LOOKS_LIKE_TRAILER = /^[\s>*-]*windlass-[a-z-]*\s*:/i;
const TRAILER = /^Windlass-([A-Za-z-]+): (\S(?:.*\S)?)$/;
/** Trailers of other tools may share the paragraph with Windlass trailers. */
const OTHER_TRAILER = /^[A-Za-z][A-Za-z0-9-]*: \S/;

const TRAILER_PATTERNS: Readonly<Record<Key, RegExp>> = {
  Type: /^(?:request|approve|reject|withdraw|policy)$/,
  Fleet: /^[0-9a-zA-Z-]{8,64}$/,
  Ref: /^refs\/[^\s~^:?*[\\\x00-\x1f\x7f]{1,250}$/,
  Environment: /^[^\s\x00-\x1f\x7f](?:[^\x00-\x1f\x7f]{0,98}[^\s\x00-\x1f\x7f])?$/,
  Subject: /^sha256:[0-9a-f]{64}$/,
  Policy: /^sha256:[0-9a-f]{64}$/,
  Expires: /^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}Z$/,
  Nonce: /^[0-9a-f]{32,64}$/,
};

type TrailerParse =
  | { readonly kind: 'none' }
  | { readonly kind: 'claims'; readonly claims: StatementClaims }
  | { readonly kind: 'refused'; readonly reason: StatementRefusalCode; readonly detail: string };

const refused = (reason: StatementRefusalCode, detail = '') => ({ kind: 'refused', reason, detail }) as const;

/** Parses the trailers of a message. A tag's signature must already be removed. Never throws. */
export function parseTrailers(message: Uint8Array): TrailerParse {
  const text = decodeUtf8(message);
  if (text === null)
    return MENTIONS_WINDLASS.test(Buffer.from(message).toString('latin1'))
      ? refused('message-form', 'not UTF-8')
      : { kind: 'none' };
  // A carriage return or a Unicode line separator can hide a line from some tools, so split on those too.
  const hasTrailer = text.split(/[\n\r\v\f\x85\u2028\u2029]/).some((line) => LOOKS_LIKE_TRAILER.test(line));
  if (!hasTrailer) return { kind: 'none' };
  if (INVISIBLE_CHARACTER.test(text))
    return refused('message-form', 'the message contains a control or invisible character');
  if (!text.endsWith('\n')) return refused('message-form', 'no line break at the end');
  const lines = text.slice(0, -1).split('\n');
  const start = lines.lastIndexOf('') + 1;
  const paragraph = lines.slice(start);
  if (start < 2) return refused('trailers-not-last', 'no title above the trailers');
  const stray = lines.slice(0, start).find((line) => LOOKS_LIKE_TRAILER.test(line));
  if (stray !== undefined) return refused('trailers-not-last', quote(stray));

  const trailers = new Map<Key, string>();
  for (const line of paragraph) {
    if (!LOOKS_LIKE_TRAILER.test(line)) {
      if (!OTHER_TRAILER.test(line)) return refused('trailers-not-last', quote(line));
      continue;
    }
    const [, name = '', value = ''] = TRAILER.exec(line) ?? [];
    if (name === '') return refused('trailer-malformed', quote(line));
    const key = KEYS.find((candidate) => candidate === name);
    if (key === undefined) return refused('trailer-unknown', quote(`Windlass-${name}`));
    if (trailers.has(key)) return refused('trailer-duplicated', `Windlass-${key}`);
    if (!TRAILER_PATTERNS[key].test(value)) return refused('trailer-malformed', quote(line));
    trailers.set(key, value);
  }
  const missing = KEYS.find((key) => !trailers.has(key));
  if (missing !== undefined) return refused('trailer-missing', `Windlass-${missing}`);
  const value = (key: Key): string => trailers.get(key) ?? '';
  const type = STATEMENT_TYPES.find((candidate) => candidate === value('Type'));
  const expiresMs = parseInstant(value('Expires'));
  if (type === undefined || expiresMs === null) return refused('trailer-malformed', quote(value('Expires')));
  return {
    kind: 'claims',
    claims: {
      type,
      fleet: value('Fleet'),
      ref: value('Ref'),
      environment: value('Environment'),
      subject: value('Subject').slice('sha256:'.length),
      policy: value('Policy').slice('sha256:'.length),
      expiresMs,
      nonce: value('Nonce'),
    },
  };
}

/** Parses a statement without verifying it. Merges, root commits and tags of non-commits are refused. Never throws. */
export function parseStatement(object: Pick<RawGitObject, 'type' | 'bytes'>): StatementParse {
  try {
    const { type, bytes } = object;
    if (type !== 'commit' && type !== 'tag') return { kind: 'none' };
    if (!MENTIONS_WINDLASS.test(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('latin1')))
      return { kind: 'none' };
    if (bytes.length > MAX_STATEMENT_BYTES)
      return { kind: 'refused', reason: 'object-too-large', detail: `${bytes.length} bytes` };
    const parsed = readGitObject(type, bytes, { strict: true });
    if (parsed.kind === 'refused') {
      // A merge that only mentions Windlass is an ordinary commit. It is refused only if it has trailers.
      const loose = readGitObject(type, bytes, { strict: false });
      if (loose.kind === 'parsed' && parseTrailers(loose.object.message).kind === 'none') return { kind: 'none' };
      return { kind: 'refused', reason: parsed.reason, detail: parsed.detail };
    }
    const trailers = parseTrailers(parsed.object.message);
    if (trailers.kind !== 'claims') return trailers;
    const { datedSeconds } = parsed.object;
    if (datedSeconds === null) return { kind: 'refused', reason: 'no-date', detail: '' };
    if (trailers.claims.type === 'policy' && bytes.length > MAX_POLICY_STATEMENT_BYTES)
      return { kind: 'refused', reason: 'object-too-large', detail: `${bytes.length} bytes` };
    return { kind: 'claims', claims: trailers.claims, carrier: parsed.object.kind, datedMs: datedSeconds * 1000 };
  } catch (error) {
    return { kind: 'refused', reason: 'internal-error', detail: getErrorMessage(error) };
  }
}

const MAX_MENTIONS = 20;

/** Finds subject trailers anywhere in the object, including positions where they are not valid. */
export function findMentionedSubjects({ bytes }: Pick<RawGitObject, 'bytes'>): readonly string[] {
  if (!(bytes instanceof Uint8Array) || bytes.length > MAX_STATEMENT_BYTES) return [];
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('latin1');
  const subjects = new Set<string>();
  for (const [, subject = ''] of text.matchAll(/Windlass-Subject: sha256:([0-9a-f]{64})\b/g)) {
    if (subjects.size >= MAX_MENTIONS) break;
    subjects.add(subject);
  }
  return [...subjects];
}

/** Pairs each subject trailer with the nonce trailer that follows it. The nonce is empty if there is none. */
function findQuotedStatements({ bytes }: Pick<RawGitObject, 'bytes'>): readonly QuotedStatement[] {
  if (!(bytes instanceof Uint8Array) || bytes.length > MAX_STATEMENT_BYTES) return [];
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('latin1');
  return text
    .split('Windlass-Subject: sha256:')
    .slice(1)
    .map((part) => ({ subject: part.slice(0, 64), nonce: /Windlass-Nonce: ([0-9a-f]{32,64})/.exec(part)?.[1] ?? '' }));
}

/** Returns the message's `Reason: …` paragraph as one escaped, length-limited line, or null if there is none. */
export function readStatementReason({ type, bytes }: Pick<RawGitObject, 'type' | 'bytes'>): string | null {
  if ((type !== 'commit' && type !== 'tag') || bytes.length > MAX_STATEMENT_BYTES) return null;
  const parsed = readGitObject(type, bytes, { strict: true });
  const text = parsed.kind === 'parsed' ? decodeUtf8(parsed.object.message) : null;
  const paragraphs = text?.split('\n\n').slice(1, -1) ?? [];
  const reasonParagraph = paragraphs.find((paragraph) => paragraph.startsWith('Reason: '));
  if (reasonParagraph === undefined) return null;
  // Trim line by line. A regular expression could take hours on a long run of spaces, which anyone can push.
  const lines = reasonParagraph.slice('Reason: '.length).split('\n');
  return toSafeLine(
    lines
      .map((line) => line.trim())
      .filter((line) => line !== '')
      .join(' '),
  );
}

/** Parses a statement and verifies its signer against the keys of one policy version. Never rejects. */
export function verifyStatement(
  object: RawGitObject,
  signers: PolicySigners,
  now: Date,
  clockSkewMs: number,
): Promise<StatementVerification> {
  const refuse = (
    reason: IgnoredCode,
    detail: string,
    verification?: SignatureVerification,
    claims: StatementClaims | null = null,
  ) => ({
    kind: 'refused' as const,
    oid: String(object.oid),
    statementId: verification?.payloadSha256 ?? null,
    reason,
    detail,
    claims,
    mentions: findMentionedSubjects(object),
    quotes: findQuotedStatements(object),
  });
  const parse = parseStatement(object);
  if (parse.kind === 'none') return Promise.resolve({ kind: 'none', oid: object.oid });
  if (parse.kind === 'refused') return Promise.resolve(refuse(parse.reason, parse.detail));
  const { claims, carrier, datedMs } = parse;
  // A cancellation counts under any tag name. Otherwise renaming its tag would let the request run.
  const isCancellation = claims.type === 'reject' || claims.type === 'withdraw';
  return verifyObjectSignature(isCancellation ? { ...object, ref: undefined } : object, signers.roots, now, {
    strict: true,
    skewSeconds: clockSkewMs / 1000,
    maxBytes: MAX_STATEMENT_BYTES,
  })
    .then((verification): StatementVerification => {
      const { reason, detail, fingerprint, payloadSha256 } = verification;
      if (reason !== 'ok') return refuse(reason, detail, verification, claims);
      const principal = findSignerPrincipal(signers, verification);
      if (principal === null || fingerprint === null || payloadSha256 === null)
        return refuse('signer-unnamed', fingerprint ?? '', verification, claims);
      const statement = {
        ...claims,
        id: payloadSha256,
        oid: object.oid,
        carrier,
        principal,
        fingerprint,
        datedMs,
      };
      return { kind: 'statement', statement, verifiedByPolicy: signers.sha256, verifiedAtMs: now.getTime() };
    })
    .catch((error: unknown) => refuse('internal-error', getErrorMessage(error)));
}

/** Formats a statement's message for `git commit -F` or `git tag -F`. Throws if any field is invalid. */
export function formatStatement(input: StatementClaims & { readonly title: string; readonly body?: string }): string {
  const values: Record<Key, string> = {
    Type: input.type,
    Fleet: input.fleet,
    Ref: input.ref,
    Environment: input.environment,
    Subject: `sha256:${input.subject}`,
    Policy: `sha256:${input.policy}`,
    Expires: formatInstant(input.expiresMs),
    Nonce: input.nonce,
  };
  const paragraphs = [
    input.title,
    ...(input.body === undefined || input.body === '' ? [] : [input.body.replace(/\n+$/, '')]),
    KEYS.map((key) => `Windlass-${key}: ${values[key]}`).join('\n'),
  ];
  const message = `${paragraphs.join('\n\n')}\n`;
  if (input.title === '' || input.title.includes('\n')) throw new Error('a statement title must be one line');
  const parsed = parseTrailers(Buffer.from(message));
  const problem = parsed.kind === 'refused' ? `${parsed.reason} ${parsed.detail}` : '';
  const roundTrips =
    parsed.kind === 'claims' &&
    KEYS.every((key) => TRAILER_PATTERNS[key].test(values[key])) &&
    sameClaims(parsed.claims, input);
  if (!roundTrips) throw new Error(`invalid statement: ${problem}`);
  return message;
}

const sameClaims = (a: StatementClaims, b: StatementClaims): boolean =>
  a.type === b.type &&
  a.fleet === b.fleet &&
  a.ref === b.ref &&
  a.environment === b.environment &&
  a.subject === b.subject &&
  a.policy === b.policy &&
  a.expiresMs === b.expiresMs &&
  a.nonce === b.nonce;
