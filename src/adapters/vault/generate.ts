// Generates a random secret with the length and alphabet of a policy.
import { randomInt } from 'node:crypto';
import { Fault } from '../../core/fault.ts';
import type { MintPolicy } from '../../core/spec/ref.ts';

const DIGITS = '0123456789';
const LETTERS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz';

const ALPHABETS: Readonly<Record<MintPolicy['alphabet'], string>> = {
  alnum: DIGITS + LETTERS,
  hex: `${DIGITS}abcdef`,
  // This omits the characters that are special to shells, Compose interpolation, YAML or env files: space " ' ` \ $ # %
  ascii: `${DIGITS}${LETTERS}!&()*+,-./:;<=>?@[]^_{|}~`,
};

const MAX_LENGTH = 1_024;

export function generateSecret(policy: MintPolicy): string {
  if (!Number.isInteger(policy.length) || policy.length < 1 || policy.length > MAX_LENGTH)
    throw new Fault(
      'USAGE',
      `cannot generate a secret of ${policy.length} characters: the length must be 1 to ${MAX_LENGTH}`,
    );
  const alphabet = ALPHABETS[policy.alphabet];
  let value = '';
  // randomInt has no modulo bias.
  for (let index = 0; index < policy.length; index += 1) value += alphabet[randomInt(alphabet.length)];
  return value;
}
