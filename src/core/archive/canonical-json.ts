// Serializes canonical JSON (RFC 8785). Each value has exactly one encoding, so its SHA-256 identifies it.
import { createHash } from 'node:crypto';

/** Windlass never nests deeper than this. The limit keeps malicious input from overflowing the call stack. */
export const MAX_DEPTH = 64;

/**
 * Sorts keys by UTF-16 code unit and emits no whitespace. Throws on values that JSON cannot represent exactly, such as
 * undefined, NaN or a lone surrogate.
 */
export function canonicalText(value: unknown, depth = 0): string {
  if (depth > MAX_DEPTH) throw new Error(`the value is nested deeper than ${MAX_DEPTH} levels`);
  if (value === null || typeof value === 'boolean') return String(value);
  if (typeof value === 'number') {
    if (!Number.isFinite(value)) throw new Error(`${value} cannot be represented in JSON`);
    if (Number.isInteger(value) && !Number.isSafeInteger(value))
      throw new Error(`${value} is outside the safe integer range`);
    return JSON.stringify(value);
  }
  if (typeof value === 'string') return quoteString(value);
  if (Array.isArray(value)) return `[${value.map((item) => canonicalText(item, depth + 1)).join(',')}]`;
  if (typeof value === 'object') {
    const fields = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
    return `{${fields.map(([key, item]) => `${quoteString(key)}:${canonicalText(item, depth + 1)}`).join(',')}}`;
  }
  throw new Error(`a value of type ${typeof value} cannot be represented in JSON`);
}

function quoteString(text: string): string {
  if (!text.isWellFormed()) throw new Error('a string with a lone surrogate cannot be encoded as UTF-8');
  return JSON.stringify(text);
}

export const canonicalBytes = (value: unknown): Uint8Array => Buffer.from(canonicalText(value), 'utf8');

export const sha256Hex = (bytes: string | Uint8Array): string => createHash('sha256').update(bytes).digest('hex');

/** Returns the maximum nesting depth of a JSON text without parsing it. */
export function measureJsonDepth(text: string): number {
  let depth = 0;
  let deepest = 0;
  for (let index = 0; index < text.length; index++) {
    const unit = text.charCodeAt(index);
    if (unit === 0x22) {
      for (index++; index < text.length && text.charCodeAt(index) !== 0x22; index++)
        if (text.charCodeAt(index) === 0x5c) index++;
    } else if (unit === 0x5b || unit === 0x7b) deepest = Math.max(deepest, ++depth);
    else if (unit === 0x5d || unit === 0x7d) depth--;
  }
  return deepest;
}
