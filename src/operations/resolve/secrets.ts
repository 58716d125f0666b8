// Resolves a stack's secret references in memory. Only a deploy generates missing secrets; other callers get a list of
// them.
import { createHash } from 'node:crypto';
import { archivedRefPath } from '../../core/archive/sealed-path.ts';
import { Fault } from '../../core/fault.ts';
import type { SecretRef } from '../../core/render/app/render-app.ts';
import { type Listing, listEntriesAt } from '../../core/state/listing.ts';
import type { SecretProvider } from '../../ports/secret-providers.ts';
import type { SecretFingerprints } from '../../state/records/resolve.ts';
import type { Dependencies } from '../dependencies.ts';
import { MAX_PROJECT_FILE_BYTES } from '../stack-paths.ts';

export interface OpenedSecrets {
  /** The values by reference. A secret that has not been generated yet has no entry. */
  readonly values: ReadonlyMap<string, string>;
  readonly unminted: readonly SecretRef[];
}

type SecretBackends = Pick<Dependencies, 'vault' | 'providers' | 'source' | 'hide'>;

/** Throws if a value is unavailable. A secret is never replaced with an empty string. */
export async function openSecrets(
  deps: SecretBackends,
  listing: Listing,
  secrets: readonly SecretRef[],
  options: { readonly mint: boolean },
): Promise<OpenedSecrets> {
  const values = new Map<string, string>();
  const unminted: SecretRef[] = [];
  for (const secret of secrets) {
    const { ref, key, scopes, policy } = secret;
    let value: string | null;
    if (secret.scheme === 'vault') {
      const vault = requireVault(deps);
      value = await vault.find(key, scopes);
      if (value === null && policy !== null) {
        if (!options.mint) {
          unminted.push(secret);
          continue;
        }
        // A generated value would hide that of a wider scope for good, so one answer that there is none is not enough.
        value = (await vault.find(key, scopes.slice(1))) ?? (await vault.mint(key, scopes[0] ?? 'fleet', policy));
      }
    } else value = await readReference(deps, listing, secret);
    if (value === null) throw createMissingFault(secret);
    values.set(ref, value);
  }
  return { values, unminted };
}

/**
 * Reads each secret, which registers it for redaction. One that cannot be read does not keep the others from being hidden.
 * Returns the first failure, or null.
 */
export async function hideSecrets(
  deps: SecretBackends,
  listing: Listing,
  secrets: readonly SecretRef[],
): Promise<Fault | null> {
  let failure: Fault | null = null;
  for (const secret of secrets) {
    // Once the vault is unreachable, skip its other secrets, because each attempt may take a whole timeout.
    if (secret.scheme === 'vault' && failure?.code === 'VAULT_UNREACHABLE') continue;
    try {
      await openSecrets(deps, listing, [secret], { mint: false });
    } catch (error) {
      if (!(error instanceof Fault)) throw error;
      if (failure === null || error.code === 'VAULT_UNREACHABLE') failure = error;
    }
  }
  return failure;
}

/** Throws like `openSecrets`, but reads a value only if its provider cannot fingerprint it. */
export async function fingerprintSecrets(
  deps: SecretBackends,
  listing: Listing,
  secrets: readonly SecretRef[],
  salt: string,
): Promise<SecretFingerprints> {
  const marks: Record<string, string | null> = {};
  for (const secret of secrets) {
    const { ref, key, scopes } = secret;
    if (secret.scheme === 'vault') marks[ref] = await requireVault(deps).mark(key, scopes);
    else if (secret.scheme === 'sops' && deps.providers?.sops)
      marks[ref] = await deps.providers.sops.mark(key, listing);
    else {
      const value = await readReference(deps, listing, secret);
      marks[ref] = value === null ? null : createHash('sha256').update(`${salt}\0${value}`).digest('hex');
    }
    if (marks[ref] === null && secret.policy === null) throw createMissingFault(secret);
  }
  return marks;
}

/**
 * Whether the built-in vault had the secret when the stack was last resolved. If it is absent now, then `vault.db` is
 * away or was replaced. An external vault is not judged, because its own tools may delete a secret on purpose.
 */
export function wasInVault({ state }: Pick<Dependencies, 'state'>, stack: string, { ref, scopes }: SecretRef): boolean {
  const mark = state.stack.resolveMetadata.get(stack)?.marks[ref];
  return scopes.some((scope) => mark?.startsWith(`${scope}#`));
}

/** Allows a new value for a secret that the operator has removed. */
export function forgetSecret({ state }: Pick<Dependencies, 'state'>, key: string, scope: string): void {
  for (const [stack, metadata] of state.stack.resolveMetadata.entries()) {
    const removed = metadata.secrets.filter(
      (secret) => secret.key === key && metadata.marks[secret.ref]?.startsWith(`${scope}#`),
    );
    if (removed.length === 0) continue;
    // Null would match the absent secret, and make the stored result look current.
    const marks = { ...metadata.marks, ...Object.fromEntries(removed.map(({ ref }) => [ref, ''])) };
    state.stack.resolveMetadata.put(stack, { ...metadata, marks });
  }
}

/** The commit of a restored stack has the archived value of each reference whose source has another by now. */
async function readReference(deps: SecretBackends, listing: Listing, secret: SecretRef): Promise<string | null> {
  const archived = listEntriesAt(listing, archivedRefPath(secret.ref)).find(({ isSealed }) => isSealed);
  if (!archived) return requireProvider(deps, secret).read(secret.key, listing);
  const value = Buffer.from(await deps.source.blob(archived.oid, MAX_PROJECT_FILE_BYTES)).toString();
  deps.hide(value);
  return value;
}

function requireVault(deps: SecretBackends): NonNullable<Dependencies['vault']> {
  if (!deps.vault) throw new Fault('VAULT_UNREACHABLE', 'no vault is configured');
  return deps.vault;
}

function requireProvider(deps: SecretBackends, { scheme, ref, stack }: SecretRef): SecretProvider {
  const provider = deps.providers?.[scheme as 'env'];
  if (!provider)
    throw new Fault('USAGE', `no provider is configured for the secret reference ${ref} of stack ${stack}`);
  return provider;
}

function createMissingFault({ scheme, ref, key, stack }: SecretRef): Fault {
  return new Fault(
    scheme === 'vault' ? 'VAULT_SECRET_MISSING' : 'SECRET_MISSING',
    scheme === 'vault'
      ? `the vault has no secret ${key} for stack ${stack}`
      : `the secret reference ${ref} of stack ${stack} has no value`,
    { data: { key } },
  );
}
