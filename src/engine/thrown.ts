// Converts any thrown value to an Error, keeping the original value as its cause.
import { inspect } from 'node:util';

export const asError = (thrown: unknown): Error =>
  thrown instanceof Error
    ? thrown
    : new Error(typeof thrown === 'string' ? thrown : inspect(thrown), { cause: thrown });
