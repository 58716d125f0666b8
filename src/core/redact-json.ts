// Redacts every string of a JSON value.

/** Callers branch on these fields. A secret that equals one of our own words, such as `error`, must not change them. */
const ENUM_FIELDS = new Set(['code', 'kind', 'level', 'outcome', 'result', 'severity', 'state', 'status', 'type']);

export function redactJson<T>(value: T, redact: (text: string) => string): T {
  if (typeof value === 'string') return redact(value) as T;
  if (Array.isArray(value)) return value.map((item) => redactJson(item, redact)) as T;
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, item]) => [key, isEnumField(key, item) ? item : redactJson(item, redact)]),
  ) as T;
}

const isEnumField = (key: string, value: unknown): boolean =>
  ENUM_FIELDS.has(key) && typeof value === 'string' && /^[A-Za-z_]+$/.test(value);
