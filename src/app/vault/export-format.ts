// The file format of a vault export.
import { Fault } from '../../core/fault.ts';
import type { SecretName } from './access.ts';

/** The plaintext of an export, before it is encrypted with age. */
export interface VaultExport {
  readonly windlass: 'vault';
  readonly version: 1;
  readonly exportedAtMs: number;
  readonly secrets: readonly (SecretName & { readonly value: string })[];
}

/** Throws SECRET_REFUSED for anything but a valid export. The error never quotes the input. */
export function parseExport(text: string): VaultExport['secrets'] {
  let parsed: Partial<VaultExport> | null = null;
  try {
    parsed = JSON.parse(text) as Partial<VaultExport> | null;
  } catch {
    // The check below rejects invalid JSON, without the parser's message, which could quote a secret.
  }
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
