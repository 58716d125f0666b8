// Parses the `::windlass:...::` signals that a job prints. A signal must be alone on its line.

const SIGNAL_PATTERN = /^::windlass:(.*)::$/;

/** Skips the rest of the sequence. The phase succeeds. */
export const HALT = '::windlass:halt::';

/** Longer values belong in a file or in the vault. */
export const MAX_OUTPUT_LENGTH = 4096;
export const MAX_OUTPUTS = 100;

export type Signal =
  | { readonly kind: 'halt' }
  | { readonly kind: 'set'; readonly name: string; readonly value: string }
  /** The line looks like a signal but is invalid, probably because of a typo. */
  | { readonly kind: 'unknown'; readonly summary: string };

/** Returns null for an ordinary log line. */
export function readSignal(line: string): Signal | null {
  const text = line.trim();
  if (text === HALT) return { kind: 'halt' };
  const body = SIGNAL_PATTERN.exec(text)?.[1];
  if (body === undefined) return null;
  const set = /^set ([A-Za-z_][A-Za-z0-9_-]{0,99})=(.*)$/.exec(body);
  if (!set) return { kind: 'unknown', summary: 'expected `::windlass:halt::` or `::windlass:set NAME=value::`' };
  const [, name = '', value = ''] = set;
  if (value.length > MAX_OUTPUT_LENGTH)
    return { kind: 'unknown', summary: `the value of ${name} is longer than ${MAX_OUTPUT_LENGTH} characters` };
  return { kind: 'set', name, value };
}
