// Validates secret names, scopes and values. The rules are the same for every vault backend.
import { Fault } from '../../core/fault.ts';
import type { Scope } from '../../ports/vault.ts';

const KEY = /^[A-Za-z0-9_][A-Za-z0-9_./-]{0,199}$/;
const NAME = '[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}';
const SCOPE = new RegExp(`^(?:fleet|group/${NAME}|stack/${NAME}(?:@${NAME})?)$`);
const MAX_VALUE_BYTES = 64 * 1024;

export function checkKey(key: string): void {
  if (!KEY.test(key) || key.split('/').some((part) => /^\.{0,2}$/.test(part)))
    throw new Fault(
      'USAGE',
      `invalid secret name ${JSON.stringify(key.slice(0, 80))}: use at most 200 letters, digits and _ . / -`,
    );
}

export function checkScope(scope: Scope): void {
  if (!SCOPE.test(scope))
    throw new Fault(
      'USAGE',
      `invalid scope ${JSON.stringify(scope.slice(0, 80))}: expected stack/NAME, stack/NAME@NODE, group/NAME or fleet`,
    );
}

export function checkValue(key: string, value: string): void {
  if (value === '') throw new Fault('USAGE', `the value of secret ${key} must not be empty`);
  if (Buffer.byteLength(value) > MAX_VALUE_BYTES)
    throw new Fault('USAGE', `the secret ${key} is larger than ${MAX_VALUE_BYTES} bytes`);
}
