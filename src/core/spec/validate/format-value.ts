// Formats document values for diagnostics.

/** Formats a value as one short line for a message. */
export function formatShortValue(value: unknown): string {
  const text = value === undefined ? 'nothing' : (JSON.stringify(value) ?? String(value));
  return text.length > 60 ? `${text.slice(0, 57)}…` : text;
}

export const describeValue = (value: unknown): string => {
  if (value === null) return 'nothing';
  if (Array.isArray(value)) return 'a list';
  if (typeof value === 'object') return 'a map';
  if (typeof value === 'string') return `the string ${formatShortValue(value)}`;
  if (typeof value === 'number' && !Number.isFinite(value)) return 'a number that is not finite';
  return formatShortValue(value);
};
