// Encodes secret references as alphanumeric tokens, which pass unchanged through YAML and Compose until they are
// resolved.

const PREFIX = 'WLREF';
const SUFFIX = 'FERLW';
const TOKEN = /WLREF((?:[0-9a-f]{2})+)FERLW/g;

export const encodeToken = (ref: string): string => `${PREFIX}${Buffer.from(ref, 'utf8').toString('hex')}${SUFFIX}`;

const decode = (hex: string): string => Buffer.from(hex, 'hex').toString('utf8');

/** Returns the distinct references of the tokens in a text, in order of appearance. */
export function findTokens(text: string): readonly string[] {
  if (!text.includes(PREFIX)) return [];
  return [...new Set(Array.from(text.matchAll(TOKEN), (match) => decode(match[1] ?? '')))];
}

/** Escapes a value for a JSON string as Go does, and therefore as Compose and the engine do. */
export const escapeGoJson = (value: string): string =>
  JSON.stringify(value)
    .slice(1, -1)
    .replace(/[<>&\u2028\u2029]/g, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);

export const replaceTokens = (text: string, resolveSecret: (ref: string) => string): string =>
  text.includes(PREFIX) ? text.replace(TOKEN, (_, hex: string) => resolveSecret(decode(hex))) : text;
