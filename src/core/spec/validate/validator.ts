// Compiles schemas with ajv, tuned for short-lived processes that may validate only one document.
import { Ajv2020, type AnySchema, type Options, type ValidateFunction } from 'ajv/dist/2020.js';

export function createAjv(options: Options = {}): Ajv2020 {
  return new Ajv2020({
    strict: true,
    strictRequired: false,
    ownProperties: true,
    // Compiling the meta-schema and optimizing the generated code would take a third of the time of `windlass plan`.
    meta: false,
    validateSchema: false,
    code: { optimize: false },
    ...options,
  });
}

/** Throws for a keyword that ajv does not know. */
export const compileValidator = (schema: AnySchema, options: Options = {}): ValidateFunction =>
  createAjv(options).compile(schema);
