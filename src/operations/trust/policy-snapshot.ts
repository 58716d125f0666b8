// Determines the policy in effect at a branch tip and stores it in the ledger.
import { Fault } from '../../core/fault.ts';
import {
  createPolicyDrift,
  type PolicyChain,
  resolvePolicyChain,
  type StoredPolicy,
} from '../../core/trust/policy/policy-chain.ts';
import { hashFileBytes, type PolicyFile, parsePolicyPath } from '../../core/trust/policy/policy-file.ts';
import type { TrustAnchor } from '../../core/trust/trust-anchor.ts';
import type { Ledger } from '../../ports/ledger.ts';
import type { SignedObject } from '../../ports/source.ts';
import type { StatementEntry } from '../../state/records/statement-index.ts';
import type { Dependencies } from '../dependencies.ts';
import { descendsFrom } from '../source/accept-revision.ts';
import { OVERSIZED_FILE, readBoundedFile } from './bounded-file.ts';
import { findMissingPolicy } from './missing-policy.ts';
import {
  MAX_PARTIAL_READ_BYTES,
  MAX_TOTAL_STATEMENT_BYTES,
  readAllStatements,
  readStatementsUpToLimit,
  type StatementScan,
  scanStatements,
} from './statement-index.ts';

/** Limits how many policy versions are read at once. The next snapshot continues from there. */
const MAX_VERSIONS = 32;

/** The policy state at one branch tip. */
export interface PolicySnapshot {
  readonly anchor: TrustAnchor;
  readonly ledger: Ledger;
  readonly tip: string;
  readonly descendsFromGenesis: boolean;
  readonly descendsFromAccepted: boolean;
  readonly chain: PolicyChain;
  readonly scan: StatementScan;
  readonly atMs: number;
}

/** Throws USAGE without a trust anchor. Throws GIT_* if the repository is unreadable, which is not a refusal. */
export async function loadPolicySnapshot(deps: Dependencies, tip: string): Promise<PolicySnapshot> {
  const { anchor, ledger } = await requireAnchor(deps);
  const accepted = ledger.acceptedTip();
  const descendsFromGenesis = await descendsFrom(deps, tip, anchor.genesis);
  const descendsFromAccepted = accepted === null || (await descendsFrom(deps, tip, accepted));
  const scan = await scanStatements(deps, tip);
  const atMs = deps.clock.nowMs();
  const stored = ledger.effectivePolicy();
  const last = stored?.anchor === anchor.policySha256 ? stored : null;
  // An incomplete scan of the signed commits and tags is safe if the ledger has a policy. Without one, a missed
  // signature could roll the policy back to an older version.
  if (last === null && scan.incomplete) throw scan.incomplete;
  const resolved = await resolveChain(deps, tip, { anchor, last, scan, atMs });
  const chain = requireMinimumVersion(resolved, anchor);
  // A stored policy may advance even while it is below the anchor's `minPolicyVersion`. A first policy below that
  // minimum is not stored, because that would end the rollback checks.
  const { effective } = last === null ? chain : resolved;
  // A policy on history that is not accepted is reported but not stored.
  if (effective !== null && effective.sha256 !== last?.sha256 && descendsFromGenesis && descendsFromAccepted)
    ledger.putEffectivePolicy({
      anchor: anchor.policySha256,
      version: effective.version,
      sha256: effective.sha256,
      bytes: effective.bytes,
    });
  return { anchor, ledger, tip, descendsFromGenesis, descendsFromAccepted, chain, scan, atMs };
}

/**
 * Refuses a policy below the anchor's `minPolicyVersion`. Deleting signature tags leaves no trace in git, so only the
 * host's configuration can tell a new controller that a later version exists.
 */
function requireMinimumVersion(chain: PolicyChain, { minPolicyVersion = 1 }: TrustAnchor): PolicyChain {
  if (chain.effective === null || chain.effective.version >= minPolicyVersion) return chain;
  const { version } = chain.effective;
  const drift = chain.drift ?? createPolicyDrift(version + 1, 'policy-below-minimum');
  const detail = `expected version ${minPolicyVersion} or newer; found ${version}`;
  return { effective: null, drift: { ...drift, reason: 'policy-below-minimum', detail } };
}

interface ChainInput {
  readonly anchor: TrustAnchor;
  readonly last: StoredPolicy | null;
  readonly scan: StatementScan;
  readonly atMs: number;
}

async function resolveChain(
  deps: Dependencies,
  tip: string,
  { anchor, last, scan, atMs }: ChainInput,
): Promise<PolicyChain> {
  const policyEntries = scan.entries.filter((entry) => entry.isPolicy);
  const filterBySubject = (subjects: ReadonlySet<string>): readonly StatementEntry[] =>
    policyEntries.filter((entry) => entry.subjects.some((subject) => subjects.has(subject)));
  let from = last;
  for (;;) {
    const start = from?.version ?? 1;
    const files = await readPolicyFiles(deps, tip, start);
    // Skip oversized and unread files. They cannot take effect here, and there may be any number of them.
    const subjects = files.flatMap(({ bytes }) => (bytes === OVERSIZED_FILE ? [] : [hashFileBytes(bytes)]));
    // With a stored policy, skipping statements is safe: that policy stays in effect and deploys continue.
    const objects =
      last === null
        ? await readAllStatements(deps, filterBySubject(new Set(subjects)))
        : await readStatementsPerVersion(
            deps,
            subjects.filter((subject) => subject !== last.sha256).map((subject) => filterBySubject(new Set([subject]))),
          );
    const chain = await resolvePolicyChain({
      anchor,
      files,
      last: from,
      refusesExpired: last === null,
      objects: [...objects.values()],
      now: new Date(atMs),
    });
    const { effective } = chain;
    if (last !== null || effective === null) return chain;
    if (effective.version >= start + MAX_VERSIONS - 1) {
      // Without a stored policy, continue to the last version now. Later snapshots do not check for missing versions.
      from = { anchor: anchor.policySha256, ...effective };
      continue;
    }
    const next = files.find(({ path }) => parsePolicyPath(path) === effective.version + 1);
    const missing = await findMissingPolicy(
      deps,
      anchor,
      policyEntries,
      effective,
      next ? hashFileBytes(next.bytes) : null,
    );
    return missing === null ? chain : { effective: null, drift: missing };
  }
}

/**
 * Reads a limited number of statements per version, oldest version first, so that a flood about one version cannot
 * block its predecessor. Versions beyond the total size limit are left to the next snapshot.
 */
async function readStatementsPerVersion(
  deps: Dependencies,
  entriesPerVersion: readonly (readonly StatementEntry[])[],
): Promise<ReadonlyMap<string, SignedObject>> {
  const objects = new Map<string, SignedObject>();
  let remainingBytes = MAX_TOTAL_STATEMENT_BYTES;
  for (const entries of entriesPerVersion) {
    if (remainingBytes < MAX_PARTIAL_READ_BYTES) break;
    for (const [oid, object] of await readStatementsUpToLimit(deps, entries)) {
      remainingBytes -= object.bytes.length;
      objects.set(oid, object);
    }
  }
  return objects;
}

/**
 * Lists the policy files by version. Only those from `from` up to the version limit are read; the rest get a
 * placeholder.
 */
async function readPolicyFiles(deps: Dependencies, tip: string, from: number): Promise<readonly PolicyFile[]> {
  const files: PolicyFile[] = [];
  for (const { path, mode, oid } of (await deps.source.list(tip)).entries) {
    const version = parsePolicyPath(path);
    if (version === null || !mode.startsWith('100')) continue;
    const isInRange = version >= from && version < from + MAX_VERSIONS;
    files.push({ path, bytes: isInRange ? await readBoundedFile(deps, oid) : OVERSIZED_FILE });
  }
  return files.sort((a, b) => (parsePolicyPath(a.path) ?? 0) - (parsePolicyPath(b.path) ?? 0));
}

async function requireAnchor(deps: Dependencies): Promise<{ anchor: TrustAnchor; ledger: Ledger }> {
  const { trust } = deps;
  if (!trust?.anchor || !trust.ledger)
    throw new Fault(
      'USAGE',
      'no trust anchor is configured: add the `trust.anchor` block from `windlass trust init` to windlass.yaml',
    );
  const { ref } = deps.source.spec;
  const fullRef = ref.startsWith('refs/') ? ref : `refs/heads/${ref}`;
  if (fullRef !== trust.anchor.ref)
    throw new Fault(
      'USAGE',
      `the trust anchor is for ${trust.anchor.ref} but the source ref is ${fullRef}: nothing is authorised until they match`,
    );
  const { revoked } = await trust.files();
  return {
    anchor: { ...trust.anchor, revoked: revoked === undefined ? new Uint8Array() : revoked },
    ledger: trust.ledger,
  };
}
