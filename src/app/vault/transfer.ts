// Transfers secrets between scopes, and between vaults, encrypted with age.

import { Fault } from '../../core/fault.ts';
import { parseJsonMap } from '../../core/json.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Envelope, Scope } from '../../ports/vault.ts';
import { notifyOfSecret } from '../system/controller-link.ts';
import { emitAuditEvent, readSecretValue, requireVault, type SecretName } from './access.ts';
import type { SecretValue } from './secrets.ts';

export interface VaultExportResult {
  /** The number of exported secrets. */
  readonly secrets: number;
  readonly recipients: readonly string[];
  /** The encrypted export, as armored text. */
  readonly sealed: string;
}

export interface VaultImportInput {
  readonly sealed: string;
  /** The age key that decrypts the export. By default, this controller's key. */
  readonly identity?: string | undefined;
  readonly overwrite: boolean;
}

export interface VaultImportResult {
  readonly made: readonly SecretName[];
  readonly same: readonly SecretName[];
  readonly changed: readonly SecretName[];
  /** The secrets that already had a different value and were not overwritten. */
  readonly kept: readonly SecretName[];
}

export interface RecipientResult {
  readonly recipient: string;
}

/** Returns the age recipient for encrypting data to this controller. */
export async function getRecipient(ctx: OperationContext): Promise<RecipientResult> {
  return { recipient: await requireEnvelope(ctx).recipient() };
}

export async function exportSecrets(
  ctx: OperationContext,
  { recipients }: { readonly recipients: readonly string[] },
): Promise<VaultExportResult> {
  const secrets: SecretValue[] = [];
  for (const { key, scope } of await requireVault(ctx).list())
    secrets.push({ key, scope, value: await readSecretValue(ctx, { key, scope }) });
  const document: VaultExport = { windlass: 'vault', version: 1, exportedAtMs: ctx.deps.clock.nowMs(), secrets };
  const sealed = await requireEnvelope(ctx).seal(recipients, JSON.stringify(document));
  emitAuditEvent(
    ctx,
    'fleet',
    'SecretsExported',
    `${secrets.length} secrets were exported to ${recipients.join(', ')}`,
  );
  return { secrets: secrets.length, recipients, sealed };
}

/** Creates the missing secrets. An existing secret with a different value is kept unless `overwrite` is set. */
export async function importSecrets(
  ctx: OperationContext,
  { sealed, identity, overwrite }: VaultImportInput,
): Promise<VaultImportResult> {
  const secrets = parseExport(await requireEnvelope(ctx).open(sealed, identity));
  return storeSecrets(ctx, secrets, { overwrite, scope: 'fleet', action: 'imported secrets' });
}

/** Like `importSecrets`, from another scope. Throws VAULT_SECRET_MISSING if that scope is empty. */
export async function copySecrets(
  ctx: OperationContext,
  { from, to, overwrite }: { readonly from: Scope; readonly to: Scope; readonly overwrite: boolean },
): Promise<VaultImportResult> {
  const secrets: SecretValue[] = [];
  for (const name of await requireVault(ctx).list())
    if (name.scope === from) secrets.push({ key: name.key, scope: to, value: await readSecretValue(ctx, name) });
  if (secrets.length === 0)
    throw new Fault('VAULT_SECRET_MISSING', `the vault has no secrets in ${from}`, { data: { scope: from } });
  return storeSecrets(ctx, secrets, { overwrite, scope: to, action: `copied secrets from ${from} to ${to}` });
}

/** `scope` and `action` are for the audit event. */
async function storeSecrets(
  ctx: OperationContext,
  secrets: readonly SecretValue[],
  {
    overwrite,
    scope: eventScope,
    action,
  }: { readonly overwrite: boolean; readonly scope: Scope; readonly action: string },
): Promise<VaultImportResult> {
  const vault = requireVault(ctx);
  const result: Record<keyof VaultImportResult, SecretName[]> = { made: [], same: [], changed: [], kept: [] };
  for (const { key, scope, value } of secrets) {
    const before = await vault.find(key, [scope]);
    const outcome = before === null ? 'made' : before === value ? 'same' : overwrite ? 'changed' : 'kept';
    if (outcome === 'made' || outcome === 'changed') await vault.put(key, scope, value);
    result[outcome].push({ key, scope });
  }
  const { made, changed } = result;
  if (made.length + changed.length > 0) {
    emitAuditEvent(ctx, eventScope, 'SecretsImported', `${action}: ${made.length} created, ${changed.length} changed`);
    await notifyOfSecret(ctx, '');
  }
  return result;
}

function requireEnvelope({ deps: { envelope } }: OperationContext): Envelope {
  if (!envelope) throw new Fault('VAULT_UNREACHABLE', 'no age key is configured');
  return envelope;
}

/** The plaintext of an export, before it is encrypted with age. */
interface VaultExport {
  readonly windlass: 'vault';
  readonly version: 1;
  readonly exportedAtMs: number;
  readonly secrets: readonly (SecretName & { readonly value: string })[];
}

/** Throws SECRET_REFUSED for anything but a valid export. The error never quotes the input. */
function parseExport(text: string): VaultExport['secrets'] {
  const parsed: Partial<VaultExport> | null = parseJsonMap(text);
  const { secrets } = parsed ?? {};
  const isValidSecret = (secret: Partial<VaultExport['secrets'][number]> | null): boolean =>
    typeof secret?.key === 'string' &&
    typeof secret.scope === 'string' &&
    typeof secret.value === 'string' &&
    secret.value !== '';
  if (parsed?.windlass !== 'vault' || parsed.version !== 1 || !Array.isArray(secrets) || !secrets.every(isValidSecret))
    throw new Fault('SECRET_REFUSED', 'the file was not created by `windlass vault export`');
  return secrets;
}
