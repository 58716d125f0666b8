// Validates archive data against a schema. Stops at the first error, because the input is untrusted.
import type { ValidateFunction } from 'ajv/dist/2020.js';
import type { TSchema } from 'typebox';
import { isKnownValid } from '../spec/validate/precompiled.ts';
import { compileValidator } from '../spec/validate/validator.ts';

const compiled = new WeakMap<TSchema, ValidateFunction>();

/**
 * Returns the first error as `/path must be …`, or null. The message never includes a field's value. `name` is that
 * under which the build has compiled the schema in advance.
 */
export function findSchemaError(name: string, schema: TSchema, value: unknown): string | null {
  if (isKnownValid(name, value)) return null;
  let validate = compiled.get(schema);
  if (!validate) {
    validate = compileValidator(schema);
    compiled.set(schema, validate);
  }
  if (validate(value)) return null;
  const error = validate.errors?.[0];
  const extra = (error?.params as { additionalProperty?: string } | undefined)?.additionalProperty;
  const message = `${error?.instancePath || '/'} ${error?.message ?? 'is invalid'}`;
  return (extra === undefined ? message : `${message}: ${JSON.stringify(extra)}`).slice(0, 300);
}
