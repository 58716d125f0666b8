// Variables as `windlass init` sees them: read from env files without Docker and without decryption.

import { interpolate, withoutUnset } from '../render/interpolation.ts';
import { SOPS_VALUE_PREFIX } from '../spec/encrypted-file.ts';

export type Variables = ReadonlyMap<string, string>;

/** The text holds a SOPS value. */
export const isEncrypted = (text: string): boolean => text.includes(SOPS_VALUE_PREFIX);

export const substituteVariables = (text: string, variables: Variables): string =>
  withoutUnset(interpolate(text, (name) => variables.get(name)));
