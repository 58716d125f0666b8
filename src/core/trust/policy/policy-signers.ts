// Builds trust roots from a policy version and maps keys to principals. Only the key determines a signer's identity.

import { fingerprintV4, readKeyring } from '../openpgp/openpgp-packet.ts';
import { parseTrustRoots, type TrustRoots } from '../signature/trust-roots.ts';
import type { SignatureVerification } from '../signature/verify-signature.ts';
import { parseKeyLine } from '../ssh/allowed-signers.ts';
import { listOpenPgpKeys, type PolicyVersion } from './policy-file.ts';

export interface PolicySigners {
  /** The digest of the policy version. */
  readonly sha256: string;
  readonly roots: TrustRoots;
  /** Maps fingerprints, as `verifyObjectSignature` reports them, to principals. */
  readonly principals: ReadonlyMap<string, string>;
}

/**
 * Returns the key's owner if the signature is valid now and any allowed_signers name agrees. Otherwise returns null.
 */
export function findSignerPrincipal(signers: PolicySigners, verification: SignatureVerification): string | null {
  const { verdict, fingerprint, principal } = verification;
  if (verdict !== 'valid' || fingerprint === null) return null;
  const owner = signers.principals.get(fingerprint) ?? null;
  return principal === null || principal === owner ? owner : null;
}

/** Never rejects. `revoked` is the local revocation list; null means unreadable, and invalidates every signature. */
export function loadPolicySigners(
  { policy, sha256 }: Pick<PolicyVersion, 'policy' | 'sha256'>,
  revoked: Uint8Array | null,
): Promise<PolicySigners> {
  const principals = new Map<string, string>();
  const lines: string[] = [];
  const armors: string[] = [];
  try {
    for (const [name, keys] of Object.entries(policy.principals)) {
      for (const line of keys.ssh ?? []) {
        const key = parseKeyLine(line);
        registerOwner(principals, key.fingerprint, name);
        lines.push(`${name} namespaces="git" ${key.type} ${key.blob.toString('base64')}`);
      }
      for (const armored of listOpenPgpKeys(policy, name)) {
        for (const { primary } of readKeyring(Buffer.from(armored, 'latin1')).blocks)
          registerOwner(principals, fingerprintV4(primary).toUpperCase(), name);
        armors.push(armored);
      }
    }
  } catch {
    // A validated policy cannot fail here. Fail closed anyway: without roots, every signature is invalid.
    return parseTrustRoots({ allowedSigners: null }).then((roots) => ({ sha256, roots, principals: new Map() }));
  }
  return parseTrustRoots({
    allowedSigners: lines.map((line) => `${line}\n`).join(''),
    ...(armors.length === 0 ? {} : { keyring: Buffer.from(armors.join('\n'), 'latin1') }),
    revoked,
    refuseBadLines: true,
    names: { allowedSigners: 'policy', keyring: 'policy', revoked: 'revocation list' },
  }).then((roots) => ({ sha256, roots, principals }));
}

function registerOwner(principals: Map<string, string>, fingerprint: string, name: string): void {
  const owner = principals.get(fingerprint);
  if (owner !== undefined && owner !== name) throw new Error(`key ${fingerprint} belongs to two principals`);
  principals.set(fingerprint, name);
}
