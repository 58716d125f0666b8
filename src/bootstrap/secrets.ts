// Opens the vault and the other providers of secrets.

import { redactor } from '../adapters/process/redact.ts';
import { createEnvSecretProvider } from '../adapters/secrets/env.ts';
import { createFileSecretProvider } from '../adapters/secrets/file.ts';
import { createSopsSecretProvider } from '../adapters/secrets/sops.ts';
import { sopsFiles } from '../adapters/secrets/sops-decrypt.ts';
import { createSecretStores } from '../adapters/secrets/store.ts';
import { createAgeEnvelope } from '../adapters/vault/age.ts';
import { type EmbeddedVaultInput, openVault } from '../adapters/vault/embedded.ts';
import { type AgeIdentitySource, openAgeIdentity } from '../adapters/vault/identity.ts';
import { openKv2 } from '../adapters/vault/kv2.ts';
import { readToken } from '../adapters/vault/token.ts';
import { createTokenRenewal } from '../adapters/vault/token-renewal.ts';
import { Fault } from '../core/fault.ts';
import { parseRef } from '../core/spec/ref.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import type { Clock } from '../ports/clock.ts';
import type { Source } from '../ports/source.ts';
import type { Vault } from '../ports/vault.ts';
import type { State } from '../state/state.ts';
import type { DependencyOptions } from './options.ts';

export interface OpenSecrets {
  readonly ports: Pick<Dependencies, 'vault' | 'envelope' | 'providers'>;
  /** The controller's age key, which also opens encrypted archive stores. */
  readonly identity: AgeIdentitySource;
  /** Resolves a secret reference in windlass.yaml. It is never used for references from the repository. */
  resolveSetting(reference: string): Promise<string>;
  close(): Promise<void>;
}

export function openSecrets(
  options: DependencyOptions,
  stateDir: string,
  clock: Clock,
  source: Source,
  state: State,
): OpenSecrets {
  const key = process.env['WINDLASS_AGE_KEY'];
  const vaultOptions = options.vault ?? { kind: 'embedded' };
  const identity = openAgeIdentity({
    directory: stateDir,
    redactor,
    key: key || undefined,
    file: vaultOptions.identityFile,
  });
  const { vault, close } =
    vaultOptions.kind === 'embedded'
      ? openEmbeddedVault({ directory: stateDir, identity, clock, redactor })
      : openExternalVault(vaultOptions, clock);
  const env = createEnvSecretProvider({ env: process.env, allowed: options.secrets?.environment ?? [], redactor });
  const sopsKeys = { env: process.env, identity: () => identity.read(), redactor };
  const file = createFileSecretProvider({ directory: options.secrets?.directory ?? null, redactor });
  const envelope = createAgeEnvelope(identity);
  const stores = options.secrets?.stores ?? {};
  const resolveSetting = async (text: string): Promise<string> => {
    const ref = parseRef(text);
    const emptyListing = { commit: '', entries: [], trees: new Map() };
    const found =
      ref?.scheme === 'vault'
        ? await vault.find(ref.path, ['fleet'])
        : ref?.scheme === 'env'
          ? await env.read(ref.path, emptyListing)
          : ref?.scheme === 'file'
            ? await file.read(ref.path, emptyListing)
            : null;
    if (!found) throw new Fault('SECRET_REFUSED', `windlass.yaml refers to the secret ${text}, which has no value`);
    redactor.add(found);
    return found;
  };
  return {
    ports: {
      vault,
      envelope,
      providers: {
        env,
        file,
        store: createSecretStores({
          stores,
          env: process.env,
          envelope,
          cache: state.controller.storeSecrets,
          redactor,
        }),
        sops: createSopsSecretProvider({ ...sopsKeys, blob: (oid, maxBytes) => source.blob(oid, maxBytes) }),
        sopsFiles: sopsFiles(sopsKeys),
      },
    },
    identity,
    resolveSetting,
    close,
  };
}

interface OpenVault {
  readonly vault: Vault;
  close(): Promise<void>;
}

function openEmbeddedVault(input: EmbeddedVaultInput): OpenVault {
  const vault = openVault(input);
  return { vault, close: async () => vault.close() };
}

function openExternalVault(options: Extract<DependencyOptions['vault'], { kind: 'openbao' }>, clock: Clock): OpenVault {
  const token = (): Promise<string> => readToken(options.tokenFile, process.env['WINDLASS_VAULT_TOKEN']);
  const renewal = createTokenRenewal({ ...options, redactor, token }, clock);
  // Renewal starts with the first request, so a command that needs no secret never contacts the vault.
  const useToken = (): Promise<string> => {
    void renewal.start();
    return token();
  };
  const vault = openKv2({ ...options, clock, redactor, token: useToken });
  return { vault: { ...vault, keepAlive: renewal.start }, close: renewal.stop };
}
