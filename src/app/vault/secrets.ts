// The operator's vault commands. A value leaves the vault only through `reveal` or an encrypted export.
import { Fault } from '../../core/fault.ts';
import type { EventReason } from '../../core/status/event.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import type { Envelope, Scope, Vault } from '../../ports/vault.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { parseExport, type VaultExport } from './export-format.ts';

export interface SecretName {
  readonly key: string;
  readonly scope: Scope;
}

export interface SecretMetadata extends SecretName {
  readonly updatedAtMs: number;
  /** A range such as `16 to 31 characters`. The exact length would help to guess the value. */
  readonly length: string;
}

export interface VaultImportResult {
  readonly made: readonly SecretName[];
  readonly same: readonly SecretName[];
  readonly changed: readonly SecretName[];
  /** The secrets that already had a different value and were not overwritten. */
  readonly kept: readonly SecretName[];
}

/** The pseudo stack for events that concern the whole fleet. */
const FLEET = '@fleet';

export class VaultService {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  list(): ReturnType<Vault['list']> {
    return this.#vault.list();
  }

  /** Throws VAULT_SECRET_MISSING. */
  async describe({ key, scope }: SecretName): Promise<SecretMetadata> {
    const value = await this.#readValue({ key, scope });
    const listed = (await this.#vault.list()).find((secret) => secret.key === key && secret.scope === scope);
    return { key, scope, updatedAtMs: listed?.updatedAtMs ?? 0, length: describeLength(value) };
  }

  /** Returns the plaintext and records an audit event. Throws VAULT_SECRET_MISSING. */
  async reveal(name: SecretName): Promise<string> {
    const value = await this.#readValue(name);
    this.#emit(name.scope, 'SecretRevealed', `${describeSecret(name)} was revealed`);
    return value;
  }

  async set({ key, scope }: SecretName, value: string): Promise<'made' | 'changed' | 'same'> {
    const before = await this.#vault.find(key, [scope]);
    if (before === value) return 'same';
    await this.#vault.put(key, scope, value);
    const result = before === null ? 'made' : 'changed';
    this.#emit(
      scope,
      'SecretSet',
      `${describeSecret({ key, scope })} was ${result === 'made' ? 'created' : 'changed'} manually`,
    );
    return result;
  }

  /** Throws VAULT_SECRET_MISSING. */
  async remove({ key, scope }: SecretName): Promise<void> {
    if (!(await this.#vault.remove(key, scope))) throw createMissingFault({ key, scope });
    this.#emit(scope, 'SecretRemoved', `${describeSecret({ key, scope })} was removed manually`);
  }

  /** Returns the age recipient for encrypting data to this controller. */
  recipient(): Promise<string> {
    return this.#envelope.recipient();
  }

  /** Encrypts all secrets to `recipients`, as armored text. */
  async export(recipients: readonly string[]): Promise<{ readonly sealed: string; readonly count: number }> {
    const secrets = [];
    for (const { key, scope } of await this.#vault.list())
      secrets.push({ key, scope, value: await this.#readValue({ key, scope }) });
    const document = {
      windlass: 'vault',
      version: 1,
      exportedAtMs: this.#deps.clock.nowMs(),
      secrets,
    } satisfies VaultExport;
    const sealed = await this.#envelope.seal(recipients, JSON.stringify(document));
    this.#emit('fleet', 'SecretsExported', `${secrets.length} secrets were exported to ${recipients.join(', ')}`);
    return { sealed, count: secrets.length };
  }

  /** Creates the missing secrets. An existing secret with a different value is kept unless `overwrite` is set. */
  async import(
    sealed: string,
    options: { readonly identity?: string; readonly overwrite: boolean },
  ): Promise<VaultImportResult> {
    const secrets = parseExport(await this.#envelope.open(sealed, options.identity));
    const result = {
      made: [] as SecretName[],
      same: [] as SecretName[],
      changed: [] as SecretName[],
      kept: [] as SecretName[],
    };
    for (const { key, scope, value } of secrets) {
      const before = await this.#vault.find(key, [scope]);
      const outcome =
        before === null ? 'made' : before === value ? 'same' : options.overwrite ? ('changed' as const) : 'kept';
      if (outcome === 'made' || outcome === 'changed') await this.#vault.put(key, scope, value);
      result[outcome].push({ key, scope });
    }
    const { made, changed } = result;
    if (made.length + changed.length > 0)
      this.#emit('fleet', 'SecretsImported', `imported secrets: ${made.length} created, ${changed.length} changed`);
    return result;
  }

  get #vault(): Vault {
    const { vault } = this.#deps;
    if (!vault) throw new Fault('VAULT_UNREACHABLE', 'no vault is configured');
    return vault;
  }

  get #envelope(): Envelope {
    const { envelope } = this.#deps;
    if (!envelope) throw new Fault('VAULT_UNREACHABLE', 'no age key is configured');
    return envelope;
  }

  async #readValue(name: SecretName): Promise<string> {
    const value = await this.#vault.find(name.key, [name.scope]);
    if (value === null) throw createMissingFault(name);
    return value;
  }

  #emit(scope: Scope, reason: EventReason, message: string): void {
    const stack = scope.startsWith('stack/') ? scope.slice('stack/'.length) : FLEET;
    publishEvent(this.#deps, { stack, level: 'info', reason, message, revision: '' });
  }
}

const describeSecret = ({ key, scope }: SecretName): string => `the secret ${key} of ${scope}`;

function createMissingFault({ key, scope }: SecretName): Fault {
  return new Fault('VAULT_SECRET_MISSING', `the vault has no secret ${key} of ${scope}`, { data: { key, scope } });
}

function describeLength(value: string): string {
  const from = [64, 32, 16, 8].find((minimum) => value.length >= minimum);
  if (from === undefined) return 'under 8 characters';
  return from === 64 ? '64 characters or more' : `${from} to ${from * 2 - 1} characters`;
}
