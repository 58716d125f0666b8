// Parses an OpenSSH allowed_signers file (ssh-keygen(1), ALLOWED SIGNERS) and indexes its lines by key.

import { decodeBase64 } from '../signature/armor.ts';
import { quote, Refusal } from '../signature/refusal.ts';
import { isLiteral, matchesSshPatternList } from './pattern.ts';
import { isCertificateType } from './ssh-certificate.ts';
import { parseSshKey, type SshKey } from './ssh-key.ts';
import { SshWire } from './ssh-wire.ts';

export interface SignerLine {
  /** `FILE:LINE`. */
  readonly place: string;
  /** The principal patterns in order, including negated (`!`) entries. */
  readonly patterns: readonly string[];
  /** The namespace patterns, or null if every namespace is allowed. */
  readonly namespaces: readonly string[] | null;
  /** Both bounds are inclusive, in seconds since the epoch, and null if not set. */
  readonly validAfter: number | null;
  readonly validBefore: number | null;
  readonly isAuthority: boolean;
}

export interface TrustProblem {
  /** `FILE:LINE`, or the file's name. */
  readonly place: string;
  readonly message: string;
}

export interface AllowedSigners {
  /** Lines by key blob (base64). */
  readonly signers: ReadonlyMap<string, readonly SignerLine[]>;
  readonly authorities: ReadonlyMap<string, readonly SignerLine[]>;
  /** The keys of valid lines by base64 blob, so that verification does not import them again. */
  readonly keys: ReadonlyMap<string, SshKey>;
  /** Maps the base64 blob of each key on a malformed line to the problem with that line. */
  readonly badKeys: ReadonlyMap<string, TrustProblem>;
  readonly problems: readonly TrustProblem[];
}

export type LocalOffset = (wallMs: number) => number;

export interface AllowedSignersOptions {
  /** The file name to show in problems. */
  readonly fileName: string;
  /** Returns the minutes east of UTC for a time without `Z`. Its argument is that time read as UTC, in milliseconds. */
  readonly offsetMinutes: LocalOffset;
}

/** Never throws. A malformed line, which OpenSSH would skip silently, grants nothing and is reported as a problem. */
export function parseAllowedSigners(text: string, options: AllowedSignersOptions): AllowedSigners {
  const signers = new Map<string, SignerLine[]>();
  const authorities = new Map<string, SignerLine[]>();
  const keys = new Map<string, SshKey>();
  const badKeys = new Map<string, TrustProblem>();
  const problems: TrustProblem[] = [];
  text.split('\n').forEach((raw, index) => {
    const content = raw.replace(/^[ \t\r]+|[ \t\r]+$/g, '');
    if (content === '' || content.startsWith('#')) return;
    const place = `${options.fileName}:${index + 1}`;
    try {
      const { line, key } = parseLine(content, place, options.offsetMinutes);
      const table = line.isAuthority ? authorities : signers;
      const id = key.blob.toString('base64');
      keys.set(id, key);
      table.getOrInsert(id, []).push(line);
    } catch (error) {
      const problem = { place, message: error instanceof Refusal ? error.message : 'malformed line' };
      problems.push(problem);
      for (const token of content.split(/[ \t]+/))
        if (/^AAAA[A-Za-z0-9+/]+={0,2}$/.test(token)) badKeys.set(token, problem);
    }
  });
  return { signers, authorities, keys, badKeys, problems };
}

function invalidLine(message: string): Refusal {
  return new Refusal('bad-allowed-signers', message);
}

function parseLine(content: string, place: string, offsetMinutes: LocalOffset): { line: SignerLine; key: SshKey } {
  // U+FFFD replaces invalid UTF-8, so two different names could compare equal.
  if (/[\0-\x08\x0a-\x1f\x7f\ufffd\ufeff]/.test(content))
    throw invalidLine('the line contains a control character or invalid UTF-8');
  const [principals, afterPrincipals] = takePrincipals(content);
  const patterns = principals.split(',').filter((pattern) => pattern !== '');
  if (patterns.length === 0) throw invalidLine('no principals');
  if (!patterns.some((pattern) => !pattern.startsWith('!'))) throw invalidLine('only negated principals');

  let rest = afterPrincipals;
  let settings: LineOptions = NO_OPTIONS;
  if (!looksLikeKeyType(firstToken(rest))) {
    const end = findOptionsEnd(rest);
    settings = parseOptions(rest.slice(0, end), offsetMinutes);
    rest = rest.slice(end).replace(/^[ \t]+/, '');
  }
  return { line: { place, patterns, ...settings }, key: parseKey(rest) };
}

function firstToken(text: string): string {
  return /^[^ \t]*/.exec(text)![0];
}

function takePrincipals(content: string): [string, string] {
  const match = content.startsWith('"')
    ? /^"([^"]*)"[ \t]+(.*)$/.exec(content)
    : /^([^ \t"]+)[ \t]+(.*)$/.exec(content);
  if (!match) throw invalidLine('no principals, or an unbalanced quote');
  return [match[1]!, match[2]!];
}

/** Also matches unsupported key types, so that they are not misreported as unknown options. */
function looksLikeKeyType(token: string): boolean {
  return /^(?:sk-)?(?:ssh|ecdsa|webauthn)-[a-z0-9@.-]+$/.test(token);
}

/** Parses `TYPE BASE64 [comment]`: a plain public key of any strength. Throws Refusal. */
export function parseKeyLine(text: string): SshKey {
  const [type = '', encoded = ''] = text.split(/[ \t]+/);
  if (type === '' || encoded === '') throw invalidLine('no key');
  let blob: Buffer;
  try {
    blob = decodeBase64(encoded);
  } catch {
    throw invalidLine('the key is not base64');
  }
  const actualType = new SshWire(blob, 'bad-allowed-signers').name();
  if (actualType !== type) throw invalidLine(`the key has type ${quote(actualType)} but is labelled ${quote(type)}`);
  return parseSshKey(blob, 'bad-allowed-signers');
}

function parseKey(text: string): SshKey {
  const type = firstToken(text);
  if (isCertificateType(type)) throw invalidLine('expected a public key, found a certificate');
  try {
    return parseKeyLine(text);
  } catch (error) {
    if (error instanceof Refusal && error.code === 'key-type-refused')
      throw invalidLine(`key type ${quote(type)} is not accepted`);
    throw error;
  }
}

function findOptionsEnd(text: string): number {
  let isQuoted = false;
  let offset = 0;
  for (; offset < text.length; offset++) {
    if (text[offset] === '\\' && text[offset + 1] === '"') offset++;
    else if (text[offset] === '"') isQuoted = !isQuoted;
    else if (!isQuoted && (text[offset] === ' ' || text[offset] === '\t')) break;
  }
  if (isQuoted) throw invalidLine('unbalanced quote in the options');
  if (offset >= text.length) throw invalidLine('no key');
  return offset;
}

type LineOptions = Pick<SignerLine, 'namespaces' | 'validAfter' | 'validBefore' | 'isAuthority'>;
const NO_OPTIONS: LineOptions = { namespaces: null, validAfter: null, validBefore: null, isAuthority: false };

function parseOptions(text: string, offsetMinutes: LocalOffset): LineOptions {
  const seen = new Map<string, string>();
  let rest = text;
  for (;;) {
    const match = /^(?:(cert-authority)|(namespaces|valid-after|valid-before)="((?:\\"|[^"])*)")(?=,|$)/i.exec(rest);
    if (!match) throw invalidLine(`unknown or malformed option at ${quote(rest)}`);
    const name = (match[1] ?? match[2]!).toLowerCase();
    if (seen.has(name) && name !== 'cert-authority') throw invalidLine(`duplicate option ${name}`);
    seen.set(name, (match[3] ?? '').replace(/\\"/g, '"'));
    rest = rest.slice(match[0].length);
    if (rest === '') break;
    rest = rest.slice(1);
  }
  const validAfter = seen.has('valid-after') ? parseTime(seen.get('valid-after')!, offsetMinutes) : null;
  const validBefore = seen.has('valid-before') ? parseTime(seen.get('valid-before')!, offsetMinutes) : null;
  if (validAfter !== null && validBefore !== null && validBefore <= validAfter) {
    throw invalidLine('valid-before is not after valid-after');
  }
  const namespaces = seen.get('namespaces');
  return {
    namespaces: namespaces === undefined ? null : namespaces.split(','),
    validAfter,
    validBefore,
    isAuthority: seen.has('cert-authority'),
  };
}

/** Parses `YYYYMMDD[HHMM[SS]]` to epoch seconds. The time is local unless `Z` or `UTC` follows. Throws Refusal. */
function parseTime(text: string, offsetMinutes: LocalOffset): number {
  const match = /^(\d{4})(\d{2})(\d{2})(?:(\d{2})(\d{2})(\d{2})?)?(Z|UTC)?$/i.exec(text);
  if (!match) throw invalidLine(`malformed time ${quote(text)}`);
  const [year, month, day, hour, minute, second] = match.slice(1, 7).map((part) => Number(part ?? 0)) as number[];
  const milliseconds = Date.UTC(year!, month! - 1, day!, hour!, minute!, second!);
  const date = new Date(milliseconds);
  const isReal =
    year! >= 1970 &&
    date.getUTCMonth() === month! - 1 &&
    date.getUTCDate() === day! &&
    date.getUTCHours() === hour! &&
    date.getUTCMinutes() === minute! &&
    date.getUTCSeconds() === second!;
  if (!isReal) throw invalidLine(`time ${quote(text)} does not exist`);
  return milliseconds / 1000 - (match[7] ? 0 : offsetMinutes(milliseconds) * 60);
}

/** Returns the line's first literal principal that no negation excludes, or null if there is none. */
export function findLinePrincipal(line: SignerLine): string | null {
  return line.patterns.find((pattern) => isLiteral(pattern) && matchesSshPatternList(pattern, line.patterns)) ?? null;
}

/** The first principal of a certificate that the line allows, in the order of the line's patterns. */
export function findCertificatePrincipal(line: SignerLine, principals: readonly string[]): string | null {
  for (const pattern of line.patterns) {
    if (pattern.startsWith('!')) continue;
    const principal = principals.find(
      (name) => matchesSshPatternList(name, [pattern]) && matchesSshPatternList(name, line.patterns),
    );
    if (principal !== undefined) return principal;
  }
  return null;
}

export function allowsGit(line: SignerLine): boolean {
  return line.namespaces === null || matchesSshPatternList('git', line.namespaces);
}
