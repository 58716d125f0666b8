// Parses the vault and secret settings of windlass.yaml.
import { omitUndefined } from '../../core/json.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { DependencyOptions } from '../options.ts';
import { resolvePaths } from './paths.ts';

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
  const providers = secrets && {
    secrets: { ...omitUndefined({ environment, stores }), ...resolvePaths({ directory }) },
  };
  const file = resolvePaths({ identityFile: vault?.identityFile });
  if (vault?.kind !== 'openbao') return { ...providers, vault: { kind: 'embedded', ...file } };
  const { address, tokenFile, namespace, caFile, mount = 'secret', prefix = 'windlass' } = vault;
  if (address === undefined)
    throw new UsageError(
      'windlass.yaml: vault.kind: openbao requires vault.address\n  help     set it to the URL of the vault',
    );
  const connection = { ...omitUndefined({ namespace }), ...resolvePaths({ tokenFile, caFile }) };
  return { ...providers, vault: { kind: 'openbao', address, mount, prefix, ...file, ...connection } };
}
