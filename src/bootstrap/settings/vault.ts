// Parses the vault and secret settings of windlass.yaml.
import { resolve } from 'node:path';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { DependencyOptions } from '../options.ts';

export function parseVault(config: Controller | null): Pick<DependencyOptions, 'vault' | 'secrets'> {
  const { vault, secrets } = config ?? {};
  const { environment, directory, stores } = secrets ?? {};
  for (const [scheme, { command }] of Object.entries(stores ?? {})) {
    const [isInProgram, ...inArguments] = command.map((word) => /\{(ref|path)\}/.test(word));
    if (isInProgram || !inArguments.includes(true))
      throw new UsageError(
        `windlass.yaml: secrets.stores.${scheme}.command needs "{ref}" or "{path}" in an argument, and not in the program\n  help     for example, write [op, read, "{ref}"]`,
      );
  }
  const providers = secrets
    ? {
        secrets: {
          ...(environment ? { environment } : {}),
          ...(stores ? { stores } : {}),
          ...(directory === undefined ? {} : { directory: resolve(directory) }),
        },
      }
    : {};
  const file = vault?.identityFile === undefined ? {} : { identityFile: resolve(vault.identityFile) };
  if (vault?.kind !== 'openbao') return { ...providers, vault: { kind: 'embedded', ...file } };
  const { address, tokenFile, namespace, caFile, mount = 'secret', prefix = 'windlass' } = vault;
  if (address === undefined)
    throw new UsageError(
      'windlass.yaml: vault.kind: openbao requires vault.address\n  help     set it to the URL of the vault',
    );
  const token = tokenFile === undefined ? {} : { tokenFile: resolve(tokenFile) };
  const connection = {
    ...(namespace === undefined ? {} : { namespace }),
    ...(caFile === undefined ? {} : { caFile: resolve(caFile) }),
  };
  return { ...providers, vault: { kind: 'openbao', address, mount, prefix, ...file, ...token, ...connection } };
}
