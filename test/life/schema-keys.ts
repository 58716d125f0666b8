// The keys of the Compose specification, as paths such as `services.*.networks.*.aliases`.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

interface Schema {
  readonly $ref?: string;
  readonly oneOf?: readonly Schema[];
  readonly anyOf?: readonly Schema[];
  readonly allOf?: readonly Schema[];
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly patternProperties?: Readonly<Record<string, Schema>>;
}

/** The keys of the newest Compose that the tests run. With this list, the check of the projects needs no Compose. */
export const SCHEMA_KEYS: readonly string[] = readFileSync(join(import.meta.dirname, 'schema-keys.txt'), 'utf8')
  .trim()
  .split('\n');

/** Reads the schema that is compiled into a Compose program, which has no command to print it. */
export function readSchemaKeys(program: string): string[] {
  const bytes = readFileSync(program);
  const id = bytes.indexOf('"$id": "compose_spec.json"');
  if (id < 0) throw new Error(`${program} does not contain the schema of the Compose specification`);
  const root = JSON.parse(bytes.toString('utf8', bytes.lastIndexOf('{', id), bytes.indexOf('\n}', id) + 2));
  const findTarget = (ref: string): Schema =>
    ref
      .split('/')
      .slice(1)
      .reduce((schema, name) => schema[name], root);

  function listKeys(schema: Schema, prefix: string): string[] {
    const { $ref, oneOf = [], anyOf = [], allOf = [], items, properties = {}, patternProperties = {} } = schema;
    const parts = [$ref ? findTarget($ref) : null, items, ...oneOf, ...anyOf, ...allOf];
    const named = Object.entries(patternProperties).filter(([pattern]) => pattern !== '^x-');
    return [
      ...parts.flatMap((part) => (part ? listKeys(part, prefix) : [])),
      ...Object.entries(properties).flatMap(([key, child]) => [prefix + key, ...listKeys(child, `${prefix}${key}.`)]),
      ...named.flatMap(([, child]) => listKeys(child, `${prefix}*.`)),
    ];
  }
  return [...new Set(listKeys(root, ''))].sort();
}
