// Detects secret values by their variable names, so that they can be masked wherever they appear.
// Short values and plain words are skipped, because masking them would hide unrelated text.
import type { ComposeProject } from '../../compose/project.ts';

const SECRET_NAME = /pass(word|wd|phrase)?$|password|secret|token$|api_?key|private_?key|credential/i;
const MIN_LENGTH = 8;
const MIN_WORD_LENGTH = 12;

/** Whether the variable's value should be redacted. Paths and short plain words are not. */
export function isSecretValue(name: string, value: string): boolean {
  if (!SECRET_NAME.test(name) || value.length < MIN_LENGTH || value.startsWith('/')) return false;
  return value.length >= MIN_WORD_LENGTH || !/^[a-z]+$/.test(value);
}

/** Collects the secret values in the environments and build arguments of a resolved project. */
export function findSecretValues(model: ComposeProject): readonly string[] {
  const variables = Object.values(model.services).flatMap(({ environment = {}, build }) =>
    [environment, build?.args ?? {}].flatMap((section) => Object.entries(section)),
  );
  return [...new Set(variables.flatMap(([name, value]) => (value && isSecretValue(name, value) ? value : [])))];
}
