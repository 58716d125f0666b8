// Narrows parsed JSON and YAML, whose shape is unknown.

export type UnknownMap = Record<string, unknown>;

export const isMap = (value: unknown): value is UnknownMap =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Anything but a map counts as an empty one. */
export const asMap = (value: unknown): UnknownMap => (isMap(value) ? value : {});

/** Returns undefined for invalid JSON. The parser's message is dropped, because it quotes the text. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Returns null unless the text is a JSON object. */
export function parseJsonMap(text: string): UnknownMap | null {
  const value = parseJson(text);
  return isMap(value) ? value : null;
}

/** Wraps a single value, as Compose does where it accepts a value or a list. */
export const asList = (value: unknown): readonly unknown[] => [value ?? []].flat();

/** Follows a path of keys and indexes. Returns undefined where it leaves the maps and lists. */
export const getAt = (value: unknown, path: readonly (string | number)[]): unknown =>
  path.reduce((parent, key) => (typeof parent === 'object' ? (parent as UnknownMap | null)?.[key] : undefined), value);

/** Keeps the keys and their order. */
export const mapValues = <From, To>(
  map: Readonly<Record<string, From>>,
  change: (value: From, key: string) => To,
): Record<string, To> => Object.fromEntries(Object.entries(map).map(([key, value]) => [key, change(value, key)]));

/** Returns a deep copy with every string value replaced. Keys and the structure stay as they are. */
export function mapStrings<T>(value: T, replace: (text: string) => string): T {
  if (typeof value === 'string') return replace(value) as T;
  if (Array.isArray(value)) return value.map((item) => mapStrings(item, replace)) as T;
  if (typeof value !== 'object' || value === null) return value;
  return mapValues(value as UnknownMap, (item) => mapStrings(item, replace)) as T;
}

/** Unlike `asMap`, this keeps a list, whose keys are its indexes. */
export const asFields = (value: unknown): Readonly<UnknownMap> =>
  typeof value === 'object' && value !== null ? (value as UnknownMap) : {};

export const omitUndefined = <T extends object>(fields: T): { [Key in keyof T]?: Exclude<T[Key], undefined> } =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as never;
