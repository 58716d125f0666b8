// Diagnostics that several parts of the loader report.
import type { Diagnostic, Place } from '../diagnostic.ts';
import { detectEncryption } from '../encrypted-file.ts';
import type { Text } from '../loaded.ts';

export const wholeFile = (file: string): Place => ({ file, line: 0, column: 0 });

export const isMissing = (text: Text): boolean => typeof text !== 'string' && text.refused === 'missing';

export const filterWarnings = (diagnostics: readonly Diagnostic[]): Diagnostic[] =>
  diagnostics.filter(({ severity }) => severity === 'warning');

/** Compose files and Windlass's own documents must be plaintext. */
export function checkNotEncrypted(file: string, text: string): Diagnostic | null {
  const encryption = detectEncryption(file, Buffer.from(text));
  if (encryption === null) return null;
  return {
    severity: 'error',
    code: 'FILE_ENCRYPTED',
    summary: `${file} is encrypted (${encryption}); Windlass decrypts only env, secret and config files`,
    help: 'commit it as plaintext, and move its secrets to an env file encrypted with SOPS',
    place: wholeFile(file),
  };
}

/** The diagnostic for a text that could not be read. */
export function unreadableFileDiagnostic(file: string, text: Exclude<Text, string>): Diagnostic {
  if (text.refused === 'failed')
    return {
      severity: 'error',
      code: text.code,
      summary: `${file}: ${text.message}`,
      ...(text.help ? { help: text.help } : {}),
      place: wholeFile(file),
    };
  const reasons: Record<typeof text.refused, string> = {
    missing: 'it is not in the commit',
    'too-large': 'it is larger than 1 MiB',
    'not-utf8': 'it is not UTF-8 text',
    'not-a-file': 'it is not a regular file',
  };
  return {
    severity: 'error',
    code: 'TEXT_UNREADABLE',
    summary: `${file} cannot be read: ${reasons[text.refused]}`,
    detail: 'expected a regular file of at most 1 MiB of UTF-8 text',
    place: wholeFile(file),
  };
}

export const fleetInvalid = ({ summary, place = wholeFile('fleet.yaml') }: Diagnostic): Diagnostic => ({
  severity: 'error',
  code: 'FLEET_INVALID',
  summary: `fleet.yaml is invalid, so nothing is changed: ${summary}`,
  detail: 'defaults and discovery are not certain until it can be read',
  help: 'correct fleet.yaml',
  place,
});
