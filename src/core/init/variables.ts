// Variables as `windlass init` sees them: read from env files without Docker and without decryption.

import { interpolate, withoutUnset } from '../render/interpolation.ts';
import { REDACTED_EVERYWHERE, SURELY_SECRET } from '../render/secrets/secret-names.ts';
import { SOPS_VALUE_PREFIX } from '../spec/encrypted-file.ts';

export type Variables = ReadonlyMap<string, string>;

/** The text holds a SOPS value. */
export const isEncrypted = (text: string): boolean => text.includes(SOPS_VALUE_PREFIX);

export const substituteVariables = (text: string, variables: Variables): string =>
  withoutUnset(interpolate(text, (name) => variables.get(name)));

/** A switch, a small number, a path or a reference into a secret store. */
const PLAIN_VALUE =
  /^(?:true|false|yes|no|\d{0,3})$|^(?:\.{0,2}\/[\w./-]+|(?:op|pass|infisical|bws|ref\+\w+):\/\/.*)$/i;
const URL_WITH_PASSWORD = /:\/\/[^\s/@]*:[^\s/@]+@/;

/**
 * Whether a variable looks like a secret. `init` never copies such a value, even from a committed file, so that
 * removing it from that file removes it from the repository.
 */
export const isSecretVariable = (name: string, value: string): boolean =>
  URL_WITH_PASSWORD.test(value) ||
  ((SURELY_SECRET.test(name) || REDACTED_EVERYWHERE.test(name)) && !PLAIN_VALUE.test(value));
