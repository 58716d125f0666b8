// Parses a policy file and validates its schema, keys, principal names and thresholds.
import { createHash } from 'node:crypto';
import { type Diagnostic, hasErrors, sortDiagnostics } from '../../spec/diagnostic.ts';
import { parseDuration } from '../../spec/duration.ts';
import type { Policy, PolicyRule } from '../../spec/kinds/policy.ts';
import { didYouMean } from '../../spec/suggest.ts';
import { checkText } from '../../spec/validate/check-document.ts';
import { MAX_TEXT_BYTES, type Path } from '../../spec/yaml.ts';
import { fingerprintV4, readKeyring } from '../openpgp/openpgp-packet.ts';
import { Refusal } from '../signature/refusal.ts';
import { parseKeyLine } from '../ssh/allowed-signers.ts';
import { findSshKeyWeakness, type SshKey } from '../ssh/ssh-key.ts';

export interface PolicyFile {
  /** Path in the repository. */
  readonly path: string;
  readonly bytes: Uint8Array;
}

export interface PolicyVersion {
  readonly version: number;
  /** The hex SHA-256 of the file. */
  readonly sha256: string;
  readonly bytes: Uint8Array;
  readonly policy: Policy;
}

export interface PolicyParseResult {
  /** Null when there are errors. */
  readonly version: PolicyVersion | null;
  readonly diagnostics: readonly Diagnostic[];
}

/**
 * The primary fingerprints of git hosting services. Anyone who can use the web UI can get a signature from these keys.
 */
const GIT_HOST_KEYS: ReadonlySet<string> = new Set([
  // GitHub's web-flow keys from 2017 and 2024.
  '5DE3E0509C47EA3CF04A42D34AEE18F83AFDEB23',
  '968479A1AFF927E37D1A566BB5690EEEBB952194',
]);

export const hashFileBytes = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');

export const policyPath = (version: number): string => `trust/policy/v${String(version).padStart(4, '0')}.yaml`;

/** Returns the version number in a policy file's path, or null for any other path. */
export function parsePolicyPath(path: string): number | null {
  const match = /^trust\/policy\/v([0-9]{4,7})\.yaml$/.exec(path);
  const version = match ? Number(match[1]) : 0;
  return version > 0 && policyPath(version) === path ? version : null;
}

/** Returns null if the bytes are not valid UTF-8. */
export function decodeUtf8(bytes: Uint8Array): string | null {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}

export const listOpenPgpKeys = (policy: Policy, principal: string): readonly string[] =>
  (policy.principals[principal]?.openpgp ?? []).map((key) => (typeof key === 'string' ? key : key.key));

/** Never throws: errors are returned as diagnostics with file, line and column. */
export function readPolicy({ path, bytes }: PolicyFile): PolicyParseResult {
  const fileError = (summary: string): PolicyParseResult => ({
    version: null,
    diagnostics: [{ severity: 'error', code: 'POLICY_INVALID', summary, place: { file: path, line: 0, column: 0 } }],
  });
  if (bytes.length > MAX_TEXT_BYTES) return fileError(`${path} is larger than 1 MiB`);
  const text = decodeUtf8(bytes);
  if (text === null) return fileError(`${path} is not UTF-8`);
  const checked = checkText('Policy', path, text);
  if (checked.value === null) return { version: null, diagnostics: checked.diagnostics };
  const report = new PolicyDiagnostics(checked.place);
  checkVersionFields(checked.value, path, report);
  checkKeys(checked.value, report);
  checkPrincipals(checked.value, report);
  const diagnostics = sortDiagnostics([...checked.diagnostics, ...report.diagnostics]);
  if (hasErrors(diagnostics)) return { version: null, diagnostics };
  const version = {
    version: checked.value.version,
    sha256: hashFileBytes(bytes),
    bytes: Uint8Array.from(bytes),
    policy: checked.value,
  };
  return { version, diagnostics };
}

class PolicyDiagnostics {
  readonly diagnostics: Diagnostic[] = [];
  readonly #place: (path: Path, of?: 'key' | 'value') => NonNullable<Diagnostic['place']>;

  constructor(place: (path: Path, of?: 'key' | 'value') => NonNullable<Diagnostic['place']>) {
    this.#place = place;
  }

  add(path: Path, summary: string, options: { detail?: string; help?: string; warning?: boolean; key?: boolean } = {}) {
    this.diagnostics.push({
      severity: options.warning === true ? 'warning' : 'error',
      code: 'POLICY_INVALID',
      summary,
      ...(options.detail === undefined ? {} : { detail: options.detail }),
      ...(options.help === undefined ? {} : { help: options.help }),
      place: this.#place(path, options.key === true ? 'key' : 'value'),
    });
  }
}

function checkVersionFields(policy: Policy, path: string, report: PolicyDiagnostics): void {
  const { version, previous } = policy;
  if (version === 1 && previous !== undefined)
    report.add(['previous'], 'version 1 cannot have a previous version', { key: true, help: 'remove `previous`' });
  if (version > 1 && previous === undefined)
    report.add(['version'], `version ${version} is missing \`previous\``, {
      detail: 'expected `previous`: the SHA-256 of the previous policy file',
    });
  if (path !== policyPath(version))
    report.add(['version'], `version ${version} does not match the file name`, {
      detail: `expected the file ${policyPath(version)}; found ${path}`,
    });
}

/** Identifies a key independently of its format. */
interface KeyIdentity {
  readonly fingerprint: string;
  /** The raw public key, which is equal when one key pair is packaged as two different keys. */
  readonly material: string;
}

function checkKeys(policy: Policy, report: PolicyDiagnostics): void {
  const owners = new Map<string, string>();
  const registerKeys = (principal: string, path: Path, keys: readonly KeyIdentity[]): void => {
    for (const { fingerprint, material } of keys)
      for (const identity of [fingerprint, material]) {
        const owner = owners.get(identity) ?? principal;
        owners.set(identity, owner);
        if (owner === principal) continue;
        report.add(path, `a key of \`${principal}\` is also a key of \`${owner}\``, {
          detail: `a key may belong to only one principal; found ${fingerprint}`,
        });
        return;
      }
  };
  const attempt = (path: Path, work: () => void): void => {
    try {
      work();
    } catch (error) {
      const detail = error instanceof Refusal ? error.message : 'the key cannot be parsed';
      report.add(path, 'invalid public key', { detail });
    }
  };
  for (const [principal, { ssh = [], openpgp = [] }] of Object.entries(policy.principals)) {
    for (const [index, line] of ssh.entries()) {
      const path = ['principals', principal, 'ssh', index];
      attempt(path, () => {
        const key = parseKeyLine(line);
        const weakness = findSshKeyWeakness(key);
        if (weakness !== null) report.add(path, 'the key is too weak', { detail: weakness });
        registerKeys(principal, path, [{ fingerprint: key.fingerprint, material: getSshMaterial(key) }]);
      });
    }
    for (const [index, entry] of openpgp.entries()) {
      const path = ['principals', principal, 'openpgp', index];
      attempt(path, () => {
        const keys = listOpenPgpIdentities(typeof entry === 'string' ? entry : entry.key);
        const [primary] = keys;
        if (!primary) {
          report.add(path, 'an OpenPGP entry must contain exactly one key', {
            detail: 'expected one key in each entry',
          });
          return;
        }
        if (typeof entry !== 'string' && entry.fingerprint.toUpperCase() !== primary.fingerprint)
          report.add([...path, 'fingerprint'], 'the fingerprint does not match the key', {
            detail: `expected ${primary.fingerprint}; found ${entry.fingerprint}`,
          });
        if (GIT_HOST_KEYS.has(primary.fingerprint))
          report.add(path, 'the signing key of a git hosting service is not allowed', {
            detail: 'the service signs every commit made in its web UI with this key',
            help: 'use personal signing keys',
          });
        registerKeys(principal, path, keys);
      });
    }
  }
}

function getSshMaterial({ key }: SshKey): string {
  const { n, x, y } = key.export({ format: 'jwk' });
  return n === undefined ? `point:${x}${y ?? ''}` : `rsa:${n}`;
}

/** The primary key first, then its subkeys; empty unless the armor holds exactly one key. */
function listOpenPgpIdentities(armored: string): KeyIdentity[] {
  const { blocks } = readKeyring(Buffer.from(armored, 'latin1'));
  const [block] = blocks;
  if (!block || blocks.length !== 1) return [];
  return [block.primary, ...block.subkeys.map(({ body }) => body)].map((body) => ({
    fingerprint: fingerprintV4(body).toUpperCase(),
    material: getOpenPgpMaterial(body),
  }));
}

const RSA: ReadonlySet<number> = new Set([1, 2, 3]);

/** Uses the format of `getSshMaterial` for algorithms that SSH shares, and a hash of the key fields for others. */
function getOpenPgpMaterial(body: Buffer): string {
  const algorithm = body[5] ?? 0;
  const rest = body.subarray(6);
  const readInteger = (bytes: Buffer) => bytes.subarray(2, 2 + ((bytes.readUInt16BE(0) + 7) >> 3));
  const text = (bytes: Buffer) => bytes.toString('base64url');
  try {
    if (RSA.has(algorithm)) return `rsa:${text(readInteger(rest))}`;
    if (algorithm === 27) return `point:${text(rest.subarray(0, 32))}`;
    if (algorithm === 19 || algorithm === 22) {
      const point = readInteger(rest.subarray(1 + (rest[0] ?? 0))).subarray(1);
      if (algorithm === 22) return `point:${text(point)}`;
      const half = point.length / 2;
      return `point:${text(point.subarray(0, half))}${text(point.subarray(half))}`;
    }
  } catch {
    // The body is truncated. Verification rejects such a key later; the hash below is enough to detect duplicates.
  }
  return `other:${algorithm}:${hashFileBytes(rest)}`;
}

function checkPrincipals(policy: Policy, report: PolicyDiagnostics): void {
  const names = Object.keys(policy.principals);
  const known = new Set(names);
  const check = (path: Path, list: readonly string[] | undefined): void => {
    for (const [index, name] of (list ?? []).entries())
      if (!known.has(name))
        report.add([...path, index], `unknown principal \`${name}\``, {
          detail: 'expected a name defined in `principals`',
          ...didYouMean(name, names),
        });
  };
  const { members, threshold } = policy.admins;
  check(['admins', 'members'], members);
  if (threshold > members.length)
    report.add(['admins', 'threshold'], 'the admin threshold can never be met', {
      detail: `expected at most ${members.length}, the number of members; found ${threshold}`,
    });
  for (const [index, rule] of policy.rules.entries()) {
    check(['rules', index, 'requesters'], rule.requesters);
    check(['rules', index, 'approvers'], rule.approvers);
    checkRule(rule, ['rules', index], report);
  }
  checkThresholds(policy.rules, report);
}

function checkRule(rule: PolicyRule, path: Path, report: PolicyDiagnostics): void {
  if (!rule.stacks.some((glob) => !glob.startsWith('!')))
    report.add([...path, 'stacks'], 'the rule matches no stack', { detail: 'expected a name or glob without `!`' });
  for (const field of ['maxLifetime', 'minDelay'] as const) {
    const duration = rule[field];
    if (duration !== undefined && parseDuration(duration) === null)
      report.add([...path, field], `\`${field}\` is too large`);
  }
  if (rule.operation === 'deploy') {
    for (const field of ['approvers', 'threshold', 'requesterMayApprove', 'maxLifetime', 'minDelay'] as const)
      if (rule[field] !== undefined)
        report.add([...path, field], `\`${field}\` is not allowed in a deploy rule`, {
          key: true,
          detail: 'a deploy needs the signature of one of `requesters` and has no approval step',
        });
    return;
  }
  const { approvers, threshold } = rule;
  for (const [field, value] of [
    ['approvers', approvers],
    ['threshold', threshold],
  ] as const)
    if (value === undefined)
      report.add(path, `\`${field}\` is missing in the rule for ${rule.operation}`, {
        detail: 'every operation except deploy needs approvers and a threshold',
      });
}

/** Rules with the same problem get one diagnostic, because a policy usually repeats its threshold for each operation. */
function checkThresholds(rules: readonly PolicyRule[], report: PolicyDiagnostics): void {
  const problems = rules.flatMap((rule, index) => {
    const problem = findThresholdProblem(rule);
    return problem === null ? [] : { index, problem };
  });
  for (const same of Map.groupBy(problems, ({ problem }) => JSON.stringify(problem)).values()) {
    const { summary, detail, ...options } = same[0]!.problem;
    const where = same.length === 1 ? '' : ` in rules ${same.map(({ index }) => index + 1).join(', ')}`;
    report.add(['rules', same[0]!.index, 'threshold'], summary, { ...options, detail: detail + where });
  }
}

function findThresholdProblem(
  rule: PolicyRule,
): { summary: string; detail: string; help: string; warning: boolean } | null {
  const { operation, requesters, approvers, threshold } = rule;
  if (operation === 'deploy' || approvers === undefined || threshold === undefined) return null;
  const blocked = requesters.filter((requester) => countEligibleApprovers(rule, requester) < threshold);
  if (blocked.length === 0) return null;
  const warning = blocked.length < requesters.length;
  const eligible = Math.min(...blocked.map((requester) => countEligibleApprovers(rule, requester)));
  const reason = eligible < approvers.length ? "the requester's own approval does not count" : 'too few may approve';
  const cures = [
    ...(threshold <= approvers.length ? ['set `requesterMayApprove: true`'] : []),
    ...(eligible > 0 ? [`lower the threshold to ${eligible}`] : []),
    'add approvers',
  ];
  return {
    summary: `the threshold can never be met${warning ? ` for requests by ${blocked.join(', ')}` : ''}, because ${reason}`,
    detail: `expected at most ${eligible}, the number of eligible approvers; found ${threshold}`,
    help: cures.join(', or '),
    warning,
  };
}

/** Counts the principals who may approve a request by this requester. */
const countEligibleApprovers = (rule: PolicyRule, requester: string): number =>
  (rule.approvers ?? []).filter((name) => rule.requesterMayApprove === true || name !== requester).length;
