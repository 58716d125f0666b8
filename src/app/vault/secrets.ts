// Lists, reads, sets and removes single secrets. Only `revealSecret` returns a value.

import type { OperationContext } from '../../operations/context.ts';
import { forgetSecret } from '../../operations/resolve/secrets.ts';
import type { Scope } from '../../ports/vault.ts';
import { notifyOfSecret } from '../system/controller-link.ts';
import {
  createMissingFault,
  emitAuditEvent,
  getScopeStack,
  readSecretValue,
  requireVault,
  type SecretName,
} from './access.ts';

export interface SecretMetadata extends SecretName {
  readonly updatedAtMs: number;
  /** A range such as `16 to 31 characters`. The exact length would help to guess the value. */
  readonly length: string;
}

export type SecretSummary = Omit<SecretMetadata, 'length'>;

export interface SecretValue extends SecretName {
  readonly value: string;
}

export interface SetSecretResult extends SecretName {
  readonly result: 'made' | 'changed' | 'same';
}

export interface RemoveSecretResult extends SecretName {
  readonly removed: true;
}

export async function listSecrets(
  ctx: OperationContext,
  { scope }: { readonly scope: Scope | null },
): Promise<readonly SecretSummary[]> {
  return (await requireVault(ctx).list()).filter((secret) => scope === null || secret.scope === scope);
}

/** Throws VAULT_SECRET_MISSING. */
export async function getSecretMetadata(ctx: OperationContext, { key, scope }: SecretName): Promise<SecretMetadata> {
  const value = await readSecretValue(ctx, { key, scope });
  const listed = (await listSecrets(ctx, { scope })).find((secret) => secret.key === key);
  return { key, scope, updatedAtMs: listed?.updatedAtMs ?? 0, length: describeLength(value) };
}

/** Returns the plaintext and records an audit event. Throws VAULT_SECRET_MISSING. */
export async function revealSecret(ctx: OperationContext, name: SecretName): Promise<SecretValue> {
  const value = await readSecretValue(ctx, name);
  emitAuditEvent(ctx, name.scope, 'SecretRevealed', `${describeSecret(name)} was revealed`);
  return { ...name, value };
}

/** If the value changes, a running controller reconciles the stacks that may use it. */
export async function setSecret(ctx: OperationContext, { key, scope, value }: SecretValue): Promise<SetSecretResult> {
  const vault = requireVault(ctx);
  const before = await vault.find(key, [scope]);
  if (before === value) return { key, scope, result: 'same' };
  await vault.put(key, scope, value);
  emitAuditEvent(
    ctx,
    scope,
    'SecretSet',
    `${describeSecret({ key, scope })} was ${before === null ? 'created' : 'changed'} manually`,
  );
  await notifyOfSecret(ctx, getScopeStack(scope) ?? '');
  return { key, scope, result: before === null ? 'made' : 'changed' };
}

/** Throws VAULT_SECRET_MISSING. */
export async function removeSecret(ctx: OperationContext, name: SecretName): Promise<RemoveSecretResult> {
  if (!(await requireVault(ctx).remove(name.key, name.scope))) throw createMissingFault(name);
  forgetSecret(ctx.deps, name.key, name.scope);
  emitAuditEvent(ctx, name.scope, 'SecretRemoved', `${describeSecret(name)} was removed manually`);
  return { ...name, removed: true };
}

const describeSecret = ({ key, scope }: SecretName): string => `the secret ${key} of ${scope}`;

function describeLength(value: string): string {
  const from = [64, 32, 16, 8].find((minimum) => value.length >= minimum);
  if (from === undefined) return 'under 8 characters';
  return from === 64 ? '64 characters or more' : `${from} to ${from * 2 - 1} characters`;
}
