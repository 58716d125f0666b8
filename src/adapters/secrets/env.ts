// Resolves `ref+env://NAME` from the controller's environment. A fleet can read only prefixed or allow-listed
// variables.
import { Fault } from '../../core/fault.ts';
import type { SecretProvider } from '../../ports/secret-providers.ts';

const ENV_PREFIX = 'WINDLASS_SECRET_';

/** These variables unlock the vault, so even the allow list cannot expose them. */
const FORBIDDEN_VARIABLES = new Set(['WINDLASS_AGE_KEY', 'WINDLASS_VAULT_TOKEN']);

export interface EnvSecretsInput {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The variables that may be read although they lack the prefix. */
  readonly allowed: readonly string[];
  readonly redactor: { add(value: string): void };
}

export function createEnvSecretProvider({ env, allowed, redactor }: EnvSecretsInput): SecretProvider {
  return {
    async read(name) {
      if (!/^[A-Za-z_][A-Za-z0-9_]{0,199}$/.test(name))
        throw new Fault(
          'SECRET_REFUSED',
          `ref+env://${name.slice(0, 80)} is not a valid variable name: use letters, digits and _`,
        );
      if (FORBIDDEN_VARIABLES.has(name) || !(name.startsWith(ENV_PREFIX) || allowed.includes(name)))
        throw new Fault(
          'SECRET_REFUSED',
          `ref+env://${name} may not be read: ${
            FORBIDDEN_VARIABLES.has(name)
              ? 'it unlocks the vault'
              : `rename the variable to ${ENV_PREFIX}${name}, or list ${name} under secrets.environment in windlass.yaml`
          }`,
          { data: { name } },
        );
      const value = env[name];
      if (value === undefined || value === '') return null;
      redactor.add(value);
      return value;
    },
  };
}
