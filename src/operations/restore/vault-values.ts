// Decrypts an archive's secrets and plans how they are written to the vault for the target stack.
import type { Manifest } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Scope, Vault } from '../../ports/vault.ts';
import { readArchiveBlob } from '../archive/read-archive.ts';
import type { Dependencies } from '../dependencies.ts';
import { toTargetScope } from './plan/synthetic-stack.ts';

const NAME = '[a-z0-9][a-z0-9_-]{0,62}';
const SCOPE = new RegExp(`^(?:stack/${NAME}(?:@${NAME})?|group/${NAME}|fleet)$`);

export interface VaultValue {
  readonly scope: string;
  readonly key: string;
  readonly value: string;
  /** The newer value that waited to be deployed when the archive was made. */
  readonly waiting?: string | undefined;
}

/** Decrypts in memory only. Throws VAULT_KEY_WRONG if this controller is not a recipient. */
export async function openVaultValues(
  { archives, vault, envelope, hide }: Dependencies,
  { vault: sealed }: Manifest,
  signal: AbortSignal,
): Promise<readonly VaultValue[]> {
  if (sealed.sealed === null) return [];
  if (!vault || !envelope || !archives)
    throw new Fault('VAULT_UNREACHABLE', 'cannot restore the archived secrets: no vault is configured');
  const { digest, sizeBytes } = sealed.sealed;
  const text = (await readArchiveBlob(archives.store, digest, sizeBytes, signal)).toString('utf8');
  const invalid = () => new Fault('ARCHIVE_INVALID', "the archive's encrypted secrets are malformed");
  let values: unknown;
  try {
    values = JSON.parse(await envelope.open(text));
  } catch (error) {
    if (!(error instanceof Fault)) throw invalid();
    if (error.code !== 'VAULT_KEY_WRONG') throw error;
    const needed = `the archive needs the age key of ${sealed.recipients.join(' or ')} (age.key of the controller that created it)`;
    throw new Fault(error.code, `${needed}: ${error.message}`, { cause: error });
  }
  const isValue = (entry: Partial<VaultValue> | null): entry is VaultValue =>
    typeof entry?.scope === 'string' &&
    SCOPE.test(entry.scope) &&
    typeof entry.key === 'string' &&
    typeof entry.value === 'string' &&
    typeof (entry.waiting ?? '') === 'string';
  if (!Array.isArray(values) || !values.every(isValue)) throw invalid();
  const expectedKeys = new Set(sealed.keys.map(({ scope, key }) => `${scope} ${key}`));
  if (values.length !== expectedKeys.size || !values.every(({ scope, key }) => expectedKeys.has(`${scope} ${key}`)))
    throw invalid();
  for (const value of values.flatMap(({ value, waiting }) => [value, waiting ?? value])) hide(value);
  return values;
}

export interface VaultWrite extends VaultValue {
  readonly scope: Scope;
  /** True for a group or fleet secret, which is written only if it is unset. */
  readonly isShared: boolean;
  /** Set on a stack-scoped copy of a shared secret that has changed since the backup. Names the original scope. */
  readonly copyOf?: Scope;
}

/** A vault entry as it was before the restore. It is stored, encrypted, for the rollback. */
export interface PreviousVaultValue {
  readonly scope: Scope;
  readonly key: string;
  readonly value: string | null;
  /** The value that the restore wrote to an unset shared key. Any other value found later was set by the operator. */
  readonly written?: string;
  /** True if the restore does not write this key, so the rollback skips it. */
  readonly isSpared?: boolean;
}

/** The decrypted secrets of an archive and the stack that receives them. */
export interface ArchivedSecrets {
  readonly values: readonly VaultValue[];
  readonly stack: string;
  readonly target: string;
  /** The stack's group, whose secrets take precedence over fleet secrets. */
  readonly group: string | null;
}

/**
 * Group and fleet secrets are shared, so they are restored only if unset. An unchanged one stays shared, so that a
 * later rotation reaches the target. If the target would read a different value, it gets a copy in its own scope.
 */
export async function planVaultWrites(
  { values, stack, target, group }: ArchivedSecrets,
  find: (key: string, scope: Scope) => Promise<string | null>,
): Promise<{ readonly writes: readonly VaultWrite[]; readonly before: readonly PreviousVaultValue[] }> {
  const targetScope: Scope = `stack/${target}`;
  const rescoped = values.map((entry) => ({ ...entry, scope: toTargetScope(entry.scope, stack, target) as Scope }));
  const writes: VaultWrite[] = rescoped
    .filter((entry) => entry.scope === targetScope)
    .map((entry) => ({ ...entry, isShared: false }));
  const hasOwn = new Set(writes.map((entry) => entry.key));
  const before: PreviousVaultValue[] = [];
  const readAndRemember = async (key: string, scope: Scope): Promise<string | null> => {
    const known = before.find((entry) => entry.key === key && entry.scope === scope);
    if (known) return known.value;
    const value = await find(key, scope);
    before.push({ scope, key, value });
    return value;
  };
  for (const { key } of writes) await readAndRemember(key, targetScope);
  for (const { scope, key, value, waiting } of rescoped.filter((entry) => entry.scope !== targetScope)) {
    const current = await readAndRemember(key, scope);
    if (current === null) writes.push({ scope, key, value, waiting, isShared: true });
    if (hasOwn.has(key)) continue;
    const nearerScopes: readonly Scope[] =
      scope === 'fleet' && group !== null ? [targetScope, `group/${group}`] : [targetScope];
    const found: (string | null)[] = [];
    for (const nearerScope of nearerScopes) found.push(await readAndRemember(key, nearerScope));
    const effective = [...found, current].find((candidate) => candidate !== null) ?? value;
    const lost = waiting === effective ? undefined : waiting;
    if (effective !== value)
      writes.push({ scope: targetScope, key, value, waiting: lost, isShared: false, copyOf: scope });
  }
  const annotate = (entry: PreviousVaultValue): PreviousVaultValue => {
    const write = writes.find(({ scope, key }) => scope === entry.scope && key === entry.key);
    if (write === undefined) return { ...entry, isSpared: true };
    return write.isShared ? { ...entry, written: write.value } : entry;
  };
  return { writes, before: before.map(annotate) };
}

/** Describes each shared secret that is copied into the target's scope. */
export const describeSecretCopies = (
  writes: readonly VaultWrite[],
): readonly { readonly item: string; readonly state: string }[] =>
  writes.flatMap(({ key, copyOf, scope }) =>
    copyOf === undefined
      ? []
      : [
          {
            item: `secret ${key}`,
            state: `from ${copyOf} now resolves to a different value, so ${scope} gets its own copy; later changes in ${copyOf} will not affect it`,
          },
        ],
  );

/**
 * Returns a read-only view of the vault with the writes applied. Each planned value gets a unique version mark, so that
 * it counts as changed.
 */
export function previewVault(vault: Vault, writes: readonly VaultWrite[], clock: Clock): Vault {
  const findPlanned = (key: string, scope: Scope, isShared: boolean) =>
    writes.find((write) => write.key === key && write.scope === scope && write.isShared === isShared)?.value ?? null;
  const rejectWrite = (): Promise<never> => Promise.reject(new Error('the vault is read-only during planning'));
  return {
    async find(key, scopes) {
      for (const scope of scopes) {
        const value =
          findPlanned(key, scope, false) ?? (await vault.find(key, [scope])) ?? findPlanned(key, scope, true);
        if (value !== null) return value;
      }
      return null;
    },
    async mark(key, scopes) {
      for (const scope of scopes) {
        if (findPlanned(key, scope, false) !== null) return `planned ${clock.id()}`;
        const mark = await vault.mark(key, [scope]);
        if (mark !== null) return mark;
        if (findPlanned(key, scope, true) !== null) return `planned ${clock.id()}`;
      }
      return null;
    },
    mint: rejectWrite,
    put: rejectWrite,
    remove: rejectWrite,
    list: () => vault.list(),
    keepAlive: async () => {},
    check: () => vault.check(),
  };
}

/** Asks again before a secret counts as absent, because an absent secret may be overwritten or removed. */
export const findConfirmed = async (vault: Vault, key: string, scope: Scope): Promise<string | null> =>
  (await vault.find(key, [scope])) ?? (await vault.find(key, [scope]));

export async function copySecrets(vault: Vault, from: Scope, to: Scope, overwrites: boolean): Promise<void> {
  for (const { scope, key } of await vault.list()) {
    if (scope !== from) continue;
    const present = await findConfirmed(vault, key, to);
    if (present !== null && !overwrites) continue;
    const value = await findConfirmed(vault, key, from);
    if (value !== null && value !== present) await vault.put(key, to, value);
  }
}
