// Builds a minimal environment for child processes, because this process's environment may contain credentials.

const INHERITED_VARIABLES = ['PATH', 'HOME', 'LANG'] as const;

/** Returns this process's PATH, HOME and LANG, merged with `extra`. */
export function cleanEnvironment(extra: Readonly<Record<string, string>> = {}): Record<string, string> {
  const environment: Record<string, string> = {};
  for (const name of INHERITED_VARIABLES) {
    const value = process.env[name];
    if (value !== undefined) environment[name] = value;
  }
  return { ...environment, ...extra };
}
