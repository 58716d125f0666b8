// Reads the vault on behalf of the operator, and records audit events.

import { Fault } from '../../core/fault.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import type { EventReason } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Scope, Vault } from '../../ports/vault.ts';
import { publishEvent } from '../../state/event-bus.ts';

export interface SecretName {
  readonly key: string;
  readonly scope: Scope;
}

export function requireVault({ deps: { vault } }: OperationContext): Vault {
  if (!vault) throw new Fault('VAULT_UNREACHABLE', 'no vault is configured');
  return vault;
}

/** Throws VAULT_SECRET_MISSING. */
export async function readSecretValue(ctx: OperationContext, name: SecretName): Promise<string> {
  const value = await requireVault(ctx).find(name.key, [name.scope]);
  if (value === null) throw createMissingFault(name);
  return value;
}

export function createMissingFault({ key, scope }: SecretName): Fault {
  return new Fault('VAULT_SECRET_MISSING', `the vault has no secret ${key} of ${scope}`, { data: { key, scope } });
}

/** Returns null for a scope that several stacks share. */
export const getScopeStack = (scope: Scope): string | null =>
  scope.startsWith('stack/') ? scope.slice('stack/'.length) : null;

export function emitAuditEvent({ deps }: OperationContext, scope: Scope, reason: EventReason, message: string): void {
  publishEvent(deps, { stack: getScopeStack(scope) ?? FLEET, level: 'info', reason, message, revision: '' });
}
