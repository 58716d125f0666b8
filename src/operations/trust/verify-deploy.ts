// Enforces `trust.deploy`: `head` verifies the tip's signature, and `all` every commit since the last accepted one.
import { Fault } from '../../core/fault.ts';
import { getTrustHelp } from '../../core/trust/authorisation-codes.ts';
import type { PolicyDrift } from '../../core/trust/policy/policy-chain.ts';
import type { PolicyVersion } from '../../core/trust/policy/policy-file.ts';
import { listDeploySigners } from '../../core/trust/policy/policy-rule.ts';
import { findSignerPrincipal, loadPolicySigners, type PolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { SIGNATURE_REASONS } from '../../core/trust/signature/signature-reasons.ts';
import { parseTrustRoots } from '../../core/trust/signature/trust-roots.ts';
import { verifyObjectSignature } from '../../core/trust/signature/verify-signature.ts';
import type { SignedObject } from '../../ports/source.ts';
import type { Dependencies } from '../dependencies.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { loadPolicyHistory } from './policy-history.ts';
import { loadPolicySnapshot } from './policy-snapshot.ts';

const MAX_COMMITS = 100_000;
const SKEW_SECONDS = 300;

export interface DeployVerification {
  /** The signer of the tip, or null if signatures are not required. */
  readonly signer: string | null;
}

/**
 * Verifies against the policy if there is a trust anchor, and otherwise against the host's allowed signers and keyring.
 * `before` is the last accepted snapshot, if any, and determines which stacks changed. Throws NOT_VERIFIED.
 */
export async function verifyDeploy(
  deps: Dependencies,
  snapshot: FleetSnapshot,
  before: FleetSnapshot | null,
): Promise<DeployVerification> {
  const { trust, source } = deps;
  if (!trust || trust.deploy === 'none') return { signer: null };
  const tip = snapshot.revision.commit;
  const accepted = before?.revision.commit ?? null;
  // On the first run, start at the genesis commit. The anchor vouches for the history before it.
  const since = accepted ?? trust.anchor?.genesis ?? null;
  const commits = new Set([tip, ...(trust.deploy === 'all' ? await source.commitsSince(tip, since, MAX_COMMITS) : [])]);
  const verifyCommit = trust.anchor
    ? await createPolicyVerifier(deps, tip, accepted, commits)
    : await createKeyFileVerifier(deps);
  const changed = findChangedStacks(snapshot, before);
  let signer: string | null = null;
  for (const oid of commits) {
    const result = await findCommitSigner(source, oid, verifyCommit);
    const refuse = (message: string, reason: string) =>
      new Fault('NOT_VERIFIED', `commit ${oid.slice(0, 12)} is not accepted: ${message}`, {
        data: { commit: oid, reason },
      });
    if ('refusal' in result) throw refuse(result.refusal, result.reason);
    const denied = changed.find((stack) => !result.mayDeploy(stack));
    if (denied !== undefined)
      throw refuse(`it is signed by ${result.name}, who may not deploy ${denied}`, 'not-a-deployer');
    if (oid === tip) signer = result.name;
  }
  return { signer };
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

/** Includes the drift's own help, because the usual advice to sign the commit would not fix it. */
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
