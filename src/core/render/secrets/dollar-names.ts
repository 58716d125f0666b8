// Tells the variables that a file really uses from the parts of passwords. Compose reads `PASSWORD=abc$def` as a use of
// the variable `def`, so printing the name of that unset variable would reveal a part of the password.
import { MAYBE_SECRET } from './secret-names.ts';

export interface InterpolatedFile {
  readonly path: string;
  readonly text: string;
  /** Whether the file is encrypted, or lies on the host. */
  readonly isPrivate: boolean;
}

const USE = /\$\$|\$(\{?)([A-Za-z_]\w*)/g;
const CAPITALS = /^[A-Z][A-Z0-9_]+$/;
/** Matches what may stand in front of a secret: a telling name, the user in a URL, or the start of a password hash. */
const SECRET_START = new RegExp(String.raw`${MAYBE_SECRET.source}|(?:\b|_)(?:pw|pin)\b|hash|://[^/\s]*:|\$\d`, 'i');

/** A generated password rarely has such a part. */
const WORDS = /^[A-Z]{3,}(?:_[A-Z0-9]+)*$/;

interface Use {
  readonly name: string;
  readonly hasBraces: boolean;
  /** The two characters in front of the `$`. */
  readonly before: string;
  readonly isInSecret: boolean;
}

function isMeantAsVariable({ name, hasBraces, before, isInSecret }: Use, isPrivate: boolean): boolean {
  const startsWord = /(?:^|[\s=:"'@[])$/.test(before);
  // Any value of a private file may be a secret, whatever its name.
  if (isPrivate) return hasBraces && (startsWord || (CAPITALS.test(name) && !isInSecret));
  if (hasBraces) return true;
  if (isInSecret) return startsWord ? CAPITALS.test(name) : WORDS.test(name) && /[./]$/.test(before);
  return startsWord || (CAPITALS.test(name) && !/[A-Za-z0-9]{2}$/.test(before));
}

function listUses(line: string): readonly Use[] {
  // The names of the variables that a line uses do not say what its value is.
  const secretAt = line.replace(USE, (use) => ' '.repeat(use.length)).search(SECRET_START);
  return [...line.matchAll(USE)].flatMap(({ 1: brace, 2: name, index }) => {
    const isInSecret = secretAt >= 0 && secretAt < index;
    return name ? { name, hasBraces: brace !== '', before: line.slice(Math.max(0, index - 2), index), isInSecret } : [];
  });
}

/**
 * Maps each name that occurs only where it may be a part of a secret to the first such place.
 * `suspects` are the names and places that the values of private files use. Each counts unless it is seen to be a variable.
 */
export function locateSecretParts(
  files: Iterable<InterpolatedFile>,
  suspects: ReadonlyMap<string, string> = new Map(),
): ReadonlyMap<string, string> {
  const places = new Map(suspects);
  const variables = new Set<string>();
  for (const { path, text, isPrivate } of files)
    for (const [position, line] of text.split('\n').entries())
      for (const use of listUses(line)) {
        if (isMeantAsVariable(use, isPrivate)) variables.add(use.name);
        else if (!places.has(use.name)) places.set(use.name, `line ${position + 1} of ${path}`);
      }
  for (const name of variables) places.delete(name);
  return places;
}
