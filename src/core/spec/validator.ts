// Validator: one of our own schemas, compiled by ajv for a process that may check one document and end.
import { Ajv2020, type AnySchema, type Options, type ValidateFunction } from 'ajv/dist/2020.js';

/** Throws for a keyword that ajv does not know. */
export function compileValidator(schema: AnySchema, options: Options = {}): ValidateFunction {
  return new Ajv2020({
    strict: true,
    strictRequired: false,
    ownProperties: true,
    // Compiling the meta-schema and tidying the generated code took a third of a whole `windlass plan`.
    meta: false,
    validateSchema: false,
    code: { optimize: false },
    ...options,
  }).compile(schema);
}
