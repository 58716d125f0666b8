// Converts values of Compose's output to the spelling of the Engine API.
import { type Labels, NAMESPACE_LABEL } from '../objects.ts';

const NANOSECONDS: Readonly<Record<string, number>> = { ns: 1, µs: 1e3, us: 1e3, ms: 1e6, s: 1e9, m: 6e10, h: 3.6e12 };

/** Reads a duration as Go prints it, such as `1m30.5s`. */
export function toNanoseconds(duration: string | undefined): number | undefined {
  if (duration === undefined) return undefined;
  let total = 0;
  for (const [, count, unit = ''] of duration.matchAll(/([\d.]+)([a-zµ]+)/g))
    total += Math.round(Number(count) * (NANOSECONDS[unit] ?? 0));
  return duration.startsWith('-') ? -total : total;
}

/** For the fields that the API omits when they are zero. */
export const toNonZero = (value: unknown): number | undefined => Number(value ?? 0) || undefined;

export const isEmpty = (value: unknown): boolean =>
  value === undefined ||
  value === null ||
  value === '' ||
  value === false ||
  (typeof value === 'object' && Object.keys(value).length === 0);

type Present<Fields> = { [Key in keyof Fields]?: NonNullable<Fields[Key]> };

/** Leaves out the empty fields, as the API does. Zeros stay. */
export const omitEmpty = <Fields extends object>(fields: Fields): Present<Fields> =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => !isEmpty(value))) as Present<Fields>;

/** The order of Go's string comparison, which does not depend on the locale. */
export const compareText = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b));

export const withNamespace = (namespace: string, labels: Labels | undefined): Labels => ({
  ...labels,
  [NAMESPACE_LABEL]: namespace,
});
