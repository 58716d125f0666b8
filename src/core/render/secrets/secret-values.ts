// Detects secret values by their variable names, so that they can be masked wherever they appear.
// Short values and plain words are skipped, because masking them would hide unrelated text.
const SECRET_NAME = /pass(word|wd|phrase)?$|password|secret|token$|api_?key|private_?key|credential/i;
const MIN_LENGTH = 8;
const MIN_WORD_LENGTH = 12;

// biome-ignore lint/suspicious/noExplicitAny: Compose's own output, read defensively below
type ComposeJson = any;

/** Whether the variable's value should be redacted. Paths and short plain words are not. */
export function isSecretValue(name: string, value: string): boolean {
  if (!SECRET_NAME.test(name) || value.length < MIN_LENGTH || value.startsWith('/')) return false;
  return value.length >= MIN_WORD_LENGTH || !/^[a-z]+$/.test(value);
}

/** Collects the secret values in the environments and build arguments of a resolved project. */
export function findSecretValues(model: ComposeJson): readonly string[] {
  const found = new Set<string>();
  const collect = (variables: unknown): void => {
    if (typeof variables !== 'object' || variables === null) return;
    for (const [name, value] of Object.entries(variables))
      if (typeof value === 'string' && isSecretValue(name, value)) found.add(value);
  };
  for (const service of Object.values<ComposeJson>(model.services ?? {})) {
    collect(service?.environment);
    collect(service?.build?.args);
  }
  return [...found];
}
