// Declares the parameters of a route, and validates a request's query or JSON body against them.
import { Fault } from '../../core/fault.ts';
import { parseJsonMap } from '../../core/json.ts';

export interface Parameter<Value> {
  readonly description: string;
  /** For the OpenAPI document. */
  readonly schema: Readonly<Record<string, unknown>>;
  readonly isRequired?: boolean;
  /** Completes "NAME must be …". */
  readonly expected: string;
  /** Receives the value as JSON has it, or undefined if it is absent. Returns INVALID to reject it. */
  readonly parse: (value: unknown) => Value | typeof INVALID;
}

export type Parameters = Readonly<Record<string, Parameter<unknown>>>;
export type ValuesOf<Declared extends Parameters> = {
  readonly [Name in keyof Declared]: Declared[Name] extends Parameter<infer Value> ? Value : never;
};

const INVALID = Symbol('invalid');

export const text = (description: string, maxLength = 200): Parameter<string | undefined> => ({
  description,
  schema: { type: 'string', maxLength },
  expected: `a string of at most ${maxLength} characters`,
  parse: (value) => (value === undefined || (typeof value === 'string' && value.length <= maxLength) ? value : INVALID),
});

export const textList = (description: string, maxItems: number): Parameter<readonly string[]> => ({
  description,
  schema: { type: 'array', items: { type: 'string' }, maxItems },
  expected: `a list of at most ${maxItems} strings`,
  parse: (value = []) =>
    Array.isArray(value) && value.length <= maxItems && value.every((item) => typeof item === 'string')
      ? value
      : INVALID,
});

export const integer = <Default extends number | undefined>(
  description: string,
  { min, max, byDefault }: { readonly min: number; readonly max: number; readonly byDefault: Default },
): Parameter<number | Default> => ({
  description,
  schema: { type: 'integer', minimum: min, maximum: max, ...(byDefault !== undefined && { default: byDefault }) },
  expected: `a whole number from ${min} to ${max}`,
  parse(value) {
    if (value === undefined) return byDefault;
    return typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max ? value : INVALID;
  },
});

export const flag = (description: string, byDefault = false): Parameter<boolean> => ({
  description,
  schema: { type: 'boolean', default: byDefault },
  expected: 'true or false',
  parse: (value = byDefault) => (typeof value === 'boolean' ? value : INVALID),
});

export const oneOf = <Value extends string>(
  description: string,
  values: readonly Value[],
): Parameter<Value | undefined> => ({
  description,
  schema: { type: 'string', enum: values },
  expected: `one of ${values.join(', ')}`,
  parse: (value) => (value === undefined ? value : (values.find((known) => known === value) ?? INVALID)),
});

export const required = <Value>(parameter: Parameter<Value | undefined>): Parameter<Value> => ({
  ...parameter,
  isRequired: true,
  parse: (value) => parameter.parse(value) ?? INVALID,
});

/** Throws USAGE for an unknown, missing or invalid parameter. */
function parseValues<Declared extends Parameters>(
  declared: Declared,
  given: Readonly<Record<string, unknown>>,
  place: 'query parameter' | 'field',
): ValuesOf<Declared> {
  const known = Object.keys(declared);
  const unknown = Object.keys(given).find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw new Fault('USAGE', `unknown ${place} ${unknown}; this route takes ${known.join(', ') || 'none'}`);
  const entries = Object.entries(declared).map(([name, { parse, expected }]) => {
    const value = parse(given[name]);
    if (value === INVALID) throw new Fault('USAGE', `the ${place} ${name} must be ${expected}`);
    return [name, value];
  });
  return Object.fromEntries(entries) as ValuesOf<Declared>;
}

export function parseQuery<Declared extends Parameters>(
  declared: Declared,
  query: URLSearchParams,
): ValuesOf<Declared> {
  const given = [...new Set(query.keys())].map((name) => {
    const type = declared[name]?.schema?.['type'];
    const [first = '', ...others] = query.getAll(name);
    if (type === 'array') return [name, [first, ...others]];
    if (others.length > 0) throw new Fault('USAGE', `the query parameter ${name} is given more than once`);
    if (type === 'integer' && /^\d+$/.test(first)) return [name, Number(first)];
    return [name, type === 'boolean' && /^(true|false)$/.test(first) ? first === 'true' : first];
  });
  return parseValues(declared, Object.fromEntries(given), 'query parameter');
}

/** An empty body counts as an empty object. */
export function parseBody<Declared extends Parameters>(declared: Declared, body: string): ValuesOf<Declared> {
  const given = body.trim() === '' ? {} : parseJsonMap(body);
  if (given === null) throw new Fault('USAGE', 'the request body must be a JSON object');
  return parseValues(declared, given, 'field');
}
