// Replaces the values in a service spec that may be secrets with salted digests.

import { isMap, mapValues } from '../json.ts';
import { mayBeSecret } from '../render/desired.ts';
import { buildWordPattern } from '../render/secrets/private-values.ts';
import { STORED_AS_DIGEST } from '../render/secrets/secret-names.ts';
import { maskValue } from '../render/secrets/secret-values.ts';
import { splitVariable } from '../takeover/settings.ts';
import { NAMESPACE_LABEL, type ServiceSpec } from './objects.ts';

export interface Masking {
  readonly salt: string;
  /** A string that contains one of these is masked. */
  readonly secretValues: readonly string[];
  /** Short secret values. A string is masked only if it contains one of them as a whole word. */
  readonly maskedValues: readonly string[];
}

const MASK = /^~[0-9a-f]{12}$/;
const PASSWORD_OPTION = /\b(?:pass|passwd|password|secret)=/i;

/** The fields that identify objects or select a behaviour. Windlass needs their values, so they are never masked. */
const PLAIN_FIELDS: ReadonlySet<string> = new Set([
  ...['Name', 'Image', 'Type', 'Source', 'Target', 'Configs', 'Secrets', 'Placement'],
  ...['RestartPolicy', 'UpdateConfig', 'RollbackConfig', 'EndpointSpec'],
]);
/** The maps whose keys the user chooses. */
const USER_MAPS: ReadonlySet<string> = new Set(['Labels', 'Options', 'DriverOpts', 'Sysctls']);

export function maskSpec(spec: ServiceSpec, { salt, secretValues, maskedValues }: Masking): ServiceSpec {
  const words = buildWordPattern(maskedValues);
  // A value that only looks like a mask is masked too, so that every mask in the result is a real one.
  const mask = (text: string, isSecret = false): string =>
    isSecret || mayBeSecret(text, secretValues) || PASSWORD_OPTION.test(text) || words?.test(text) || MASK.test(text)
      ? maskValue(salt, text)
      : text;
  const walk = (field: string, value: unknown): unknown => {
    if (PLAIN_FIELDS.has(field)) return value;
    if (typeof value === 'string') {
      if (field !== 'Env') return mask(value);
      const [name, text] = splitVariable(value);
      return text === null ? name : `${name}=${mask(text, STORED_AS_DIGEST.field.test(name))}`;
    }
    if (Array.isArray(value)) return value.map((item) => walk(field, item));
    if (!isMap(value)) return value;
    if (!USER_MAPS.has(field)) return mapValues(value, (child, key) => walk(key, child));
    return mapValues(value, (text, key) =>
      key === NAMESPACE_LABEL ? text : mask(String(text), field !== 'Labels' && STORED_AS_DIGEST.field.test(key)),
    );
  };
  return walk('', spec) as ServiceSpec;
}
