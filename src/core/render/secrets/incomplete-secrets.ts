// Finds the secrets that a service would get in a form that anyone can guess: blank, cut short, or as a reference.
// A match holds a deploy, so these patterns are stricter than those that only hide a value.

import { SECRET_SCHEMES } from '../../spec/ref.ts';
import { findUnset, splitAtUnset } from '../interpolation.ts';
import { isSecretName } from './secret-names.ts';

const LOCATION_NAME = /(?:file|path|dir|name)$/i;

/** Stands for an unset variable, so that the name of the variable cannot match a pattern. */
const GAP = '\0';
const URL_PASSWORD = /:\/\/[^\s/:@]{0,256}:([^\s/@]{1,256})@/g;
const ASSIGNMENT = /(?<![\w.-])([\w.-]+)(?=["']?([ \t]*[=:][ \t]*|[ \t]+)([^\s&;]{1,256}))/g;
/** Only an option or a directive of Redis takes its value after a blank. Any other word may be part of a sentence. */
const OPTION = /^(?:-|requirepass$|masterauth$)/;

/**
 * Returns what an unset variable leaves of a secret in the setting `name`, or null if no secret is affected. `traced` is
 * the setting's value with its unset variables marked.
 */
export function findIncompleteSecret(name: string, traced: string): string | null {
  const unset = findUnset(traced);
  if (unset.length === 0) return null;
  const text = splitAtUnset(traced)
    .filter((_part, index) => index % 2 === 0)
    .join(GAP);
  const secrets = isSecretName(name) ? [text] : [];
  for (const [, password = ''] of text.matchAll(URL_PASSWORD)) secrets.push(password);
  for (const [, key = '', separator = '', value = ''] of text.matchAll(ASSIGNMENT))
    if (isSecretName(key) && (separator.trim() !== '' || OPTION.test(key))) secrets.push(value);
  const incomplete = secrets.filter((secret) => secret.includes(GAP));
  if (incomplete.length > 0) return incomplete.join(' ');
  return unset.some(isSecretName) && !LOCATION_NAME.test(name) ? '' : null;
}

/** An unresolved reference with one of these schemes is reported even if windlass.yaml has no command for the scheme. */
export const COMMON_STORE_SCHEMES = ['op', 'infisical', 'bw', 'bws', 'bitwarden', 'pass'];

const OWN_REFERENCE = new RegExp(
  String.raw`@secret(?:\([\w, ]{0,20}\))?!|(ref\+(?:${SECRET_SCHEMES.join('|')})://)[^\s"']*`,
);

/**
 * Finds a secret reference in the value of the setting `name`. `form` is the kind of the reference, without its path.
 * `storeSchemes` are those that windlass.yaml has a command for.
 */
export function findSecretReference(
  name: string,
  value: string,
  storeSchemes: readonly string[],
): { readonly text: string; readonly form: string } | null {
  const own = OWN_REFERENCE.exec(value);
  if (own) return { text: own[0], form: own[1] ?? '@secret!' };
  for (const { 0: text, 1: scheme = '', index } of value.matchAll(/(?<![\w+.-])([\w+.-]+):\/\/[^\s"']*/g)) {
    const isPassword = index === 0 && isSecretName(name) && COMMON_STORE_SCHEMES.includes(scheme);
    if (isPassword || storeSchemes.includes(scheme)) return { text, form: `${scheme}://` };
  }
  return null;
}
