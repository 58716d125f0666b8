// Flattens a JSON Schema into one row per key.
import { Cron, Duration, Name, Timeout } from '../../../src/core/spec/kinds/common.ts';
import { code } from './markdown.ts';

export interface Schema {
  readonly type?: string;
  readonly description?: string;
  readonly default?: unknown;
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
  readonly items?: Schema;
  readonly anyOf?: readonly Schema[];
  readonly $ref?: string;
}

export interface Field {
  readonly path: string;
  readonly type: string;
  /** The default value, `required`, or empty. */
  readonly fallback: string;
  readonly description: string;
}

/** The string formats that the page describes once. */
export const FORMATS = { name: Name, duration: Duration, timeout: Timeout, cron: Cron } as Readonly<
  Record<string, Schema>
>;

const findFormat = ({ description }: Schema): string | undefined =>
  Object.keys(FORMATS).find((name) => FORMATS[name]?.description === description);

const formatValue = (value: unknown): string =>
  code(typeof value === 'string' && value !== '' ? value : JSON.stringify(value));

function describeType(schema: Schema): string {
  if (schema.$ref) return '[actions](#hook-actions)';
  if (schema.const !== undefined) return formatValue(schema.const);
  if (schema.enum) return schema.enum.map(formatValue).join(', ');
  if (schema.anyOf) return [...new Set(schema.anyOf.map(describeType))].join(' or ');
  if (schema.items)
    return `list of ${describeType(schema.items)}`
      .replace(/^list of (string|map)$/, 'list')
      .replace(/^list of (name|integer)$/, '$&s');
  return findFormat(schema) ?? (schema.type === 'object' ? 'map' : (schema.type ?? 'any'));
}

/** Omits what the type already states. */
function describe(schema: Schema): string {
  if (findFormat(schema)) return '';
  const text = schema.description ?? (schema.items ? describe(schema.items) : '');
  return text.replace(' or ', ', ') === describeType(schema) ? '' : text.replace(/^true or false(?:: |$)/, '');
}

export function listFields(schema: Schema, parent = ''): Field[] {
  const { properties = {}, required = [], items, additionalProperties: values, anyOf = [] } = schema;
  return [
    ...Object.entries(properties).flatMap(([key, child]) => {
      const path = parent === '' ? key : `${parent}.${key}`;
      const fallback = required.includes(key)
        ? 'required'
        : child.default === undefined
          ? ''
          : formatValue(child.default);
      return [{ path, type: describeType(child), fallback, description: describe(child) }, ...listFields(child, path)];
    }),
    ...(items ? listFields(items, `${parent}[]`) : []),
    ...(typeof values === 'object' ? listFields(values, `${parent}.*`) : []),
    ...anyOf.flatMap((variant) => listFields(variant, parent)),
  ];
}
