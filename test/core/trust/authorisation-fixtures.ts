// Builds principals, policies, requests and signed statements for the authorisation tests. Keys are generated once per
// run.
import { createHash } from 'node:crypto';
import type { RuledOperation } from '../../../src/core/spec/kinds/policy.ts';
import { formatInstant } from '../../../src/core/spec/kinds/request.ts';
import {
  hashFileBytes,
  type PolicyVersion,
  policyPath,
  readPolicy,
} from '../../../src/core/trust/policy/policy-file.ts';
import { loadPolicySigners, type PolicySigners } from '../../../src/core/trust/policy/policy-signers.ts';
import { evaluateRequest } from '../../../src/core/trust/request/evaluate-request.ts';
import type {
  EvaluateRequestInput,
  RequestEvaluation,
  SeenStatement,
} from '../../../src/core/trust/request/request-evaluation.ts';
import { parseCommit } from '../../../src/core/trust/signature/git-object.ts';
import type { RawGitObject } from '../../../src/core/trust/signature/verify-signature.ts';
import { formatStatement, type StatementClaims, verifyStatement } from '../../../src/core/trust/statement.ts';
import type { TrustAnchor } from '../../../src/core/trust/trust-anchor.ts';
import { commitPayload, type HandKey, handEd25519, handSign, insertSignature, objectId } from './signature-fixtures.ts';

export const HOUR = 3_600_000;
export const DAY = 24 * HOUR;
export const NOW = Date.parse('2026-11-01T12:00:00Z');
export const FLEET = 'fleet-4b1d2c';
export const REF = 'refs/heads/main';
export const ENVIRONMENT = 'production';
export const SKEW = 300_000;

const names = ['anna', 'bert', 'cleo', 'dora', 'emil', 'mallory'] as const;
export type Name = (typeof names)[number];
export const keys = Object.fromEntries(names.map((name) => [name, handEd25519()])) as Record<Name, HandKey>;
/** A second key for each principal. */
export const secondKeys = Object.fromEntries(names.map((name) => [name, handEd25519()])) as Record<Name, HandKey>;

export interface RuleText {
  readonly operation: RuledOperation;
  readonly stacks: readonly string[];
  readonly requesters: readonly string[];
  readonly approvers?: readonly string[];
  readonly threshold?: number;
  readonly requesterMayApprove?: boolean;
  readonly maxLifetime?: string;
  readonly minDelay?: string;
}

export interface PolicyText {
  readonly version?: number;
  readonly previous?: string;
  readonly fleet?: string;
  readonly principals?: Record<string, { readonly ssh?: readonly string[]; readonly openpgp?: readonly unknown[] }>;
  readonly admins?: { readonly members: readonly string[]; readonly threshold: number };
  readonly rules?: readonly RuleText[];
}

export const principals = {
  anna: { ssh: [keys.anna.line, `${secondKeys.anna.line} anna@laptop`] },
  bert: { ssh: [keys.bert.line, secondKeys.bert.line] },
  cleo: { ssh: [keys.cleo.line] },
  dora: { ssh: [keys.dora.line] },
};

/** Anna or Dora may request a restore, and two of Anna, Bert and Cleo must approve it. */
export const restoreRule: RuleText = {
  operation: 'restore',
  stacks: ['shop', 'db-*'],
  requesters: ['anna', 'dora'],
  approvers: ['anna', 'bert', 'cleo'],
  threshold: 2,
};

export const admins = { members: ['anna', 'bert', 'cleo'], threshold: 2 };

/** Serialises a policy as JSON, which is valid YAML. */
export function policyBytes(text: PolicyText = {}): Buffer {
  const { version = 1, fleet = FLEET, ...rest } = text;
  return Buffer.from(
    `${JSON.stringify(
      {
        apiVersion: 'windlass/v1',
        kind: 'Policy',
        version,
        fleet,
        principals,
        admins,
        rules: [restoreRule],
        ...rest,
      },
      null,
      2,
    )}\n`,
  );
}

export function buildPolicy(text: PolicyText = {}): PolicyVersion {
  const { version, diagnostics } = readPolicy({ path: policyPath(text.version ?? 1), bytes: policyBytes(text) });
  if (version === null) throw new Error(JSON.stringify(diagnostics, null, 2));
  return version;
}

export function buildAnchor(overrides: Partial<TrustAnchor> = {}): TrustAnchor {
  return {
    fleetId: FLEET,
    ref: REF,
    genesis: '0'.repeat(40),
    environment: ENVIRONMENT,
    policySha256: hashFileBytes(policyBytes()),
    clockSkewMs: SKEW,
    maxLifetimeMs: 7 * DAY,
    revoked: new Uint8Array(),
    ...overrides,
  };
}

export function requestBytes(overrides: Record<string, unknown> = {}): Buffer {
  return Buffer.from(
    `${JSON.stringify(
      {
        apiVersion: 'windlass/v1',
        kind: 'Restore',
        stack: 'shop',
        archive: 'a'.repeat(64),
        reason: 'the orders of Friday were deleted',
        expires: formatInstant(NOW + DAY),
        ...overrides,
      },
      null,
      2,
    )}\n`,
  );
}

let count = 0;
/** Returns a unique nonce. */
export const nonce = (): string => createHash('md5').update(`${count++}`).digest('hex');

export interface StatementOverrides extends Partial<StatementClaims> {
  readonly datedMs?: number;
  readonly key?: HandKey;
  readonly parents?: readonly string[];
  /** Replaces the whole message. */
  readonly message?: string;
  readonly title?: string;
  readonly body?: string;
  /** Leaves the signature out. */
  readonly isUnsigned?: boolean;
  readonly asTag?: boolean;
  /** A different tree gives a different commit with the same message. */
  readonly tree?: string;
}

export const tagBytes = (message: string, datedMs: number, key: HandKey | null): Buffer => {
  const payload = Buffer.from(
    `object ${'1'.repeat(40)}\ntype commit\ntag approval\ntagger A U Thor <a@example.com> ${datedMs / 1000} +0000\n\n${message}`,
  );
  return key === null ? payload : Buffer.concat([payload, Buffer.from(handSign(key, payload))]);
};

/** Signs a statement about `subject`. */
export function signStatement(
  principal: Name,
  type: StatementClaims['type'],
  subject: string,
  policy: string,
  overrides: StatementOverrides = {},
): RawGitObject {
  const { datedMs = NOW - 2 * HOUR, key = keys[principal], title, body } = overrides;
  const claims: StatementClaims = {
    type,
    fleet: FLEET,
    ref: REF,
    environment: ENVIRONMENT,
    subject,
    policy,
    expiresMs: NOW + DAY,
    nonce: nonce(),
    ...Object.fromEntries(
      Object.entries(overrides).filter(([name]) =>
        ['type', 'fleet', 'ref', 'environment', 'subject', 'policy', 'expiresMs', 'nonce'].includes(name),
      ),
    ),
  };
  const message =
    overrides.message ??
    formatStatement({
      ...claims,
      title: title ?? `${principal} says ${type}`,
      ...(body === undefined ? {} : { body }),
    });
  return buildGitObject(message, { ...overrides, datedMs, key });
}

export function buildGitObject(
  message: string,
  overrides: StatementOverrides & { readonly datedMs: number; readonly key: HandKey },
): RawGitObject {
  const { datedMs, key } = overrides;
  const signer = overrides.isUnsigned === true ? null : key;
  if (overrides.asTag === true) {
    const bytes = tagBytes(message, datedMs, signer);
    return { oid: objectId('tag', bytes), type: 'tag', bytes };
  }
  const payload = commitPayload({
    message,
    dated: datedMs / 1000,
    ...(overrides.parents === undefined ? {} : { parents: overrides.parents }),
    ...(overrides.tree === undefined ? {} : { tree: overrides.tree }),
  });
  const bytes = signer === null ? payload : insertSignature(payload, handSign(signer, payload));
  return { oid: objectId('commit', bytes), type: 'commit', bytes };
}

/** Signs the same payload again with the same key, which changes the object ID. */
export function resigned(object: RawGitObject, key: HandKey): RawGitObject {
  const { payload } = parseCommit(object.bytes, { strict: true });
  const bytes = insertSignature(payload, handSign(key, payload, { hash: 'sha256' }));
  return { oid: objectId('commit', bytes), type: 'commit', bytes };
}

export interface Case {
  readonly policy?: PolicyVersion | null;
  readonly anchor?: TrustAnchor;
  readonly bytes?: Buffer;
  readonly path?: string;
  readonly objects?: readonly RawGitObject[];
  /** When each object was first seen. The last value also applies to the remaining objects. */
  readonly seenMs?: readonly (number | null)[];
  readonly isAfterBeginning?: boolean;
  readonly nowMs?: number;
  readonly tip?: Partial<EvaluateRequestInput['tip']>;
  readonly spent?: Partial<EvaluateRequestInput['spent']>;
  /** Verifies the statements with these keys instead of the policy's. */
  readonly signers?: PolicySigners;
}

export async function verifyCaseStatements(testCase: Case): Promise<readonly SeenStatement[]> {
  const { objects = [], seenMs = [NOW - HOUR], nowMs = NOW } = testCase;
  const anchor = testCase.anchor ?? buildAnchor();
  const signers = testCase.signers ?? (await loadPolicySigners(testCase.policy ?? buildPolicy(), anchor.revoked));
  return Promise.all(
    objects.map(async (object, index) => ({
      reading: await verifyStatement(object, signers, new Date(nowMs), anchor.clockSkewMs),
      firstSeenMs: seenMs[Math.min(index, seenMs.length - 1)]!,
      isAfterBeginning: testCase.isAfterBeginning ?? true,
    })),
  );
}

/** Verifies the statements and evaluates the request, as a controller does. */
export async function evaluate(testCase: Case): Promise<RequestEvaluation> {
  return evaluateRequest({
    path: testCase.path ?? 'requests/orders.yaml',
    bytes: testCase.bytes ?? requestBytes(),
    tip: {
      tip: '2'.repeat(40),
      descendsFromGenesis: true,
      descendsFromAccepted: true,
      isRegularBlob: true,
      ...testCase.tip,
    },
    statements: await verifyCaseStatements(testCase),
    policy: testCase.policy === undefined ? buildPolicy() : testCase.policy,
    anchor: testCase.anchor ?? buildAnchor(),
    spent: { ids: new Set(), subjects: new Set(), nonces: new Set(), sinceMs: 0, ...testCase.spent },
    nowMs: testCase.nowMs ?? NOW,
  });
}

export { hashFileBytes };
