// Detects secret values by their variable names, and masks them in stored and printed fields.
import type { ComposeProject } from '../../compose/project.ts';
import { digestParts } from '../content-digests.ts';
import { MAYBE_SECRET, REDACTED_EVERYWHERE, STORED_AS_DIGEST } from './secret-names.ts';

export const HIDDEN = '(secret)';
/** Redacting a shorter content of a secret file would garble unrelated output. */
export const MIN_FILE_SECRET_LENGTH = 6;
const MIN_LENGTH = 8;
const MIN_WORD_LENGTH = 12;

/** Paths, short values and short plain words are no secrets, because masking them would hide unrelated text. */
export function isSecretValue(name: string, value: string, names = STORED_AS_DIGEST.value): boolean {
  if (!names.test(name) || value.length < MIN_LENGTH || value.startsWith('/')) return false;
  return value.length >= MIN_WORD_LENGTH || !/^[a-z]+$/.test(value);
}

/** Collects the secret values in environments and build arguments. */
export const findSecretValues = ({ services }: ComposeProject): readonly string[] =>
  Object.values(services)
    .flatMap(({ environment = {}, build }) => [...Object.entries(environment), ...Object.entries(build?.args ?? {})])
    .flatMap(([name, value]) => (value && isSecretValue(name, value) ? value : []));

/** Returns what is stored in place of a secret. */
export const maskValue = (salt: string, text: string): string => `~${digestParts(salt, text).slice(0, 12)}`;

const getVariable = (path: string): string => /^(?:environment|build\.args)\.(.*)/.exec(path)?.[1] ?? '';

/**
 * Returns a field's value for printing, or `(secret)`. This hides more values than are masked in the stored state.
 * `fields` are those of the same service.
 */
export function displayField(path: string, value: string, fields: Readonly<Record<string, string>> = {}): string {
  if (value === '') return value;
  const quotesSecret = Object.entries(fields).some(
    ([other, text]) => value.includes(text) && isSecretValue(getVariable(other), text, REDACTED_EVERYWHERE),
  );
  return value.startsWith('~') || MAYBE_SECRET.test(getVariable(path)) || quotesSecret ? HIDDEN : value;
}
