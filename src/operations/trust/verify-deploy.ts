// Enforces `trust.deploy`: `head` verifies the tip's signature, and `all` every commit since the last accepted one.
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { getTrustHelp } from '../../core/trust/authorisation-codes.ts';
import type { PolicyDrift } from '../../core/trust/policy/policy-chain.ts';
import type { PolicyVersion } from '../../core/trust/policy/policy-file.ts';
import { listDeploySigners } from '../../core/trust/policy/policy-rule.ts';
import { findSignerPrincipal, loadPolicySigners, type PolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { isSignedForOneFile } from '../../core/trust/request/request-commit.ts';
import { SIGNATURE_REASONS } from '../../core/trust/signature/signature-reasons.ts';
import { parseTrustRoots } from '../../core/trust/signature/trust-roots.ts';
import { verifyObjectSignature } from '../../core/trust/signature/verify-signature.ts';
import type { SignedObject, Source } from '../../ports/source.ts';
import type { Dependencies } from '../dependencies.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { deploysTheSame } from '../source/request-changes.ts';
import { loadPolicyHistory } from './policy-history.ts';
import { loadPolicySnapshot } from './policy-snapshot.ts';

const MAX_COMMITS = 100_000;
const MAX_REQUEST_COMMITS = 200;
const SKEW_SECONDS = 300;

export interface DeployVerification {
  /** The signer of the tip, or null if signatures are not required. */
  readonly signer: string | null;
}

/**
 * Verifies against the policy if there is a trust anchor, and otherwise against the host's allowed signers and keyring.
 * `before` is the last accepted snapshot, if any, and determines which stacks changed. `isReviewed` states that the
 * operator accepts what lies below the tip. Throws NOT_VERIFIED.
 */
export async function verifyDeploy(
  deps: Dependencies,
  snapshot: FleetSnapshot,
  before: FleetSnapshot | null,
  { isReviewed = false } = {},
): Promise<DeployVerification> {
  const { trust, source } = deps;
  if (!trust || trust.deploy === 'none') return { signer: null };
  const tip = snapshot.revision.commit;
  const accepted = before?.revision.commit ?? null;
  // On the first run, start at the genesis commit. The anchor vouches for the history before it.
  const since = accepted ?? trust.anchor?.genesis ?? null;
  const commits = new Set([tip, ...(trust.deploy === 'all' ? await source.commitsSince(tip, since, MAX_COMMITS) : [])]);
  const vouchers = trust.deploy === 'head' && !isReviewed ? await listVouchers(source, tip, since) : null;
  const verifyCommit = trust.anchor
    ? await createPolicyVerifier(deps, tip, accepted, new Set([...commits, ...(vouchers ?? [])]))
    : await createKeyFileVerifier(deps);
  const changed = findChangedStacks(snapshot, before);
  const check = async (oid: string, note = ''): Promise<string | Fault> => {
    const result = await findCommitSigner(source, oid, verifyCommit);
    const refuse = (message: string, reason: string) =>
      new Fault('NOT_VERIFIED', `commit ${oid.slice(0, 12)} is not accepted${note}: ${message}`, {
        data: { commit: oid, reason },
      });
    if ('refusal' in result) return refuse(result.refusal, result.reason);
    const denied = changed.find((stack) => !result.mayDeploy(stack));
    if (denied === undefined) return result.name;
    return refuse(`it is signed by ${result.name}, who may not deploy ${denied}`, 'not-a-deployer');
  };
  let signer: string | null = null;
  for (const oid of commits) {
    const result = await check(oid);
    if (result instanceof Fault) throw result;
    if (oid === tip) signer = result;
  }
  let refusal: Fault | null = null;
  for (const oid of vouchers ?? []) {
    const result = await check(oid, ', and the signature of a request or policy above it does not cover it');
    if (!(result instanceof Fault)) return { signer };
    refusal = result;
  }
  if (refusal) throw refusal;
  return { signer };
}

/**
 * A commit that Windlass signed for a request or a policy does not vouch for its ancestors, which its signer was not
 * shown. For such a tip, this lists the commits that deploy the same as its parent, of which a deployer must have
 * signed one. Returns null if the tip's own signature is enough.
 */
async function listVouchers(source: Source, tip: string, since: string | null): Promise<readonly string[] | null> {
  const isForOneFile = async (oid: string): Promise<boolean> => {
    const object = await source.object(oid).catch(ignoreCodes('GIT_TOO_LARGE'));
    return Boolean(object && isSignedForOneFile(object));
  };
  if (!(await isForOneFile(tip))) return null;
  let [oid] = (await source.commit(tip)).parents;
  if (oid === undefined) return null;
  // A missing genesis commit is refused by the verifier, with its own help.
  if (since !== null && (await deploysTheSame(source, since, oid).catch(ignoreCodes('GIT_OBJECT_MISSING'))))
    return null;
  const vouchers: string[] = [];
  for (let count = 0; count < MAX_REQUEST_COMMITS; count++) {
    // The walk ends at a merge, whose parent could be an old signed commit that the branch has long left behind.
    const [parent, ...others]: readonly string[] = (await source.commit(oid)).parents;
    if (parent === undefined || others.length > 0 || !(await deploysTheSame(source, parent, oid)))
      return [...vouchers, oid];
    if (!(await isForOneFile(oid))) vouchers.push(oid);
    oid = parent;
  }
  if (vouchers.length > 0) return vouchers;
  throw new Fault('NOT_VERIFIED', `the last ${MAX_REQUEST_COMMITS} commits are signed only for requests or policies`, {
    data: { commit: tip, reason: 'no-signature' },
  });
}

/** An oversized commit is refused as unverified rather than reported as a repository error. */
async function findCommitSigner(
  source: Dependencies['source'],
  oid: string,
  verifyCommit: CommitVerifier,
): Promise<SignerResult> {
  try {
    return await verifyCommit(await source.object(oid));
  } catch (error) {
    if (!(error instanceof Fault && error.code === 'GIT_TOO_LARGE')) throw error;
    return { refusal: SIGNATURE_REASONS['object-too-large'].help, reason: 'object-too-large' };
  }
}

function findChangedStacks(snapshot: FleetSnapshot, before: FleetSnapshot | null): readonly string[] {
  // A stack on a node that is not configured yet is deployed later without another verification.
  const names = new Set(
    [snapshot, before].flatMap((source) => [
      ...(source?.fleet.stacks.keys() ?? []),
      ...(source?.fleet.awaitingNode?.keys() ?? []),
    ]),
  );
  const serializeStack = (source: FleetSnapshot, name: string): string => {
    // Compare the whole declaration. The render digest omits hooks and settings, and a hook can run any command.
    const {
      place: _place,
      layout: _layout,
      files: _files,
      warnings: _warnings,
      ...rest
    } = source.fleet.stacks.get(name) ?? source.fleet.awaitingNode?.get(name) ?? {};
    return JSON.stringify(rest);
  };
  return [...names].filter(
    (name) => before === null || serializeStack(snapshot, name) !== serializeStack(before, name),
  );
}

/** Returns a commit's signer for display, or null if no currently trusted key signed it. */
export async function identifyCommitSigner(deps: Dependencies, oid: string): Promise<string | null> {
  const { trust, source, clock } = deps;
  if (!trust) return null;
  const object = await source.object(oid);
  if (!trust.anchor) {
    const result = await (await createKeyFileVerifier(deps))(object);
    return 'name' in result ? result.name : null;
  }
  const { chain, anchor } = await loadPolicySnapshot(deps, trust.ledger?.acceptedTip() ?? oid);
  if (chain.effective === null) return null;
  const signers = await loadPolicySigners(chain.effective, anchor.revoked);
  return findSignerPrincipal(
    signers,
    await verifyObjectSignature(object, signers.roots, new Date(clock.nowMs()), { skewSeconds: SKEW_SECONDS }),
  );
}

type SignerResult =
  | { readonly name: string; readonly mayDeploy: (stack: string) => boolean }
  | { readonly refusal: string; readonly reason: string };

type CommitVerifier = (object: SignedObject) => Promise<SignerResult>;

async function createPolicyVerifier(
  deps: Dependencies,
  tip: string,
  accepted: string | null,
  range: ReadonlySet<string>,
): Promise<CommitVerifier> {
  const policySnapshot = await loadPolicySnapshot(deps, tip);
  const { chain, anchor, descendsFromGenesis } = policySnapshot;
  const refuse = (message: string, reason: string) =>
    new Fault('NOT_VERIFIED', message, { data: { commit: tip, reason } });
  if (!descendsFromGenesis)
    throw refuse(
      `${tip.slice(0, 12)} does not descend from the genesis commit ${anchor.genesis.slice(0, 12)}. ${getTrustHelp('tip-not-from-genesis')}`,
      'tip-not-from-genesis',
    );
  const { effective } = chain;
  if (effective === null)
    throw refuse(
      `no policy is in effect: ${chain.drift === null ? '' : describeDrift(chain.drift)}`.trim(),
      chain.drift?.reason === 'policy-missing' ? 'policy-missing' : 'policy-absent',
    );
  const signersByVersion = new Map<PolicyVersion, Promise<PolicySigners>>();
  const verifyWithVersion = async (object: SignedObject, version: PolicyVersion): Promise<SignerResult> => {
    const signers = signersByVersion.get(version) ?? loadPolicySigners(version, anchor.revoked);
    signersByVersion.set(version, signers);
    return verifyDeploySigner(deps, object, version, await signers);
  };
  // On the first run, only the tip is checked against the policy history, because the range may be very long.
  const history = await loadPolicyHistory(deps, policySnapshot, accepted === null ? new Set([tip]) : range, accepted);
  return async (object) => {
    // The current policy always applies. Otherwise merging an old branch could bring back a revoked permission.
    const current = await verifyWithVersion(object, effective);
    if ('refusal' in current || (accepted === null && object.oid !== tip)) return current;
    const version = await history(object.oid);
    if (version === null)
      return { refusal: 'the predecessor of the policy version in effect is missing', reason: 'policy-gap' };
    if (version.sha256 === effective.sha256) return current;
    // The policy at the commit's parents applies too, so that a permission is only usable after the commit that grants
    // it.
    const historical = await verifyWithVersion(object, version);
    return 'refusal' in historical
      ? historical
      : { name: current.name, mayDeploy: (stack) => historical.mayDeploy(stack) && current.mayDeploy(stack) };
  };
}

/**
 * Explains why no policy is in effect, with the help for that reason. The usual advice, to sign the commit, would not
 * fix it.
 */
const describeDrift = ({ reason, detail }: PolicyDrift): string =>
  `${`${reason} ${detail}`.trim()}. ${getTrustHelp(reason)}`;

async function verifyDeploySigner(
  deps: Dependencies,
  object: SignedObject,
  { policy }: PolicyVersion,
  signers: PolicySigners,
): Promise<SignerResult> {
  const verification = await verifyObjectSignature(object, signers.roots, new Date(deps.clock.nowMs()), {
    skewSeconds: SKEW_SECONDS,
  });
  const name = findSignerPrincipal(signers, verification);
  if (name === null) return { refusal: SIGNATURE_REASONS[verification.reason].help, reason: verification.reason };
  if (!policy.rules.some((rule) => rule.operation === 'deploy' && rule.requesters.includes(name)))
    return { refusal: `${name} may not deploy anything`, reason: 'not-a-deployer' };
  return { name, mayDeploy: (stack) => listDeploySigners(policy, stack).includes(name) };
}

async function createKeyFileVerifier(deps: Dependencies): Promise<CommitVerifier> {
  const roots = await parseTrustRoots(await deps.trust!.files());
  return async (object) => {
    const verification = await verifyObjectSignature(object, roots, new Date(deps.clock.nowMs()), {
      skewSeconds: SKEW_SECONDS,
    });
    const { verdict, principal, fingerprint, reason, detail } = verification;
    if (verdict === 'valid') return { name: principal ?? fingerprint ?? '', mayDeploy: () => true };
    return { refusal: `${SIGNATURE_REASONS[reason].help}${detail ? ` (${detail})` : ''}`, reason };
  };
}
