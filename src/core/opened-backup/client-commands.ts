// Helps a recipe to build commands that start a database's own client in its container. A password is never part of one: the
// container's shell reads it from the variable or file that the image was given.

export interface ClientCommand {
  /** Further arguments go to the client. */
  readonly command: readonly string[];
  /** The account in the container, if the service's own cannot log in. */
  readonly user?: string;
}

export interface ClientInput {
  readonly environment: Readonly<Record<string, string | null>>;
  /**
   * Whether the output would mask this user or database name. The command then reads it from its variable, like a
   * password.
   */
  isSecret(value: string): boolean;
}

export interface Setting {
  /**
   * Shell text, such as `$POSTGRES_USER`, that expands to the value when the container's shell reads it in double
   * quotes.
   */
  readonly expansion: string;
  /** The value itself, if it may be printed. */
  readonly literal?: string;
}

export function findSetting({ environment, isSecret }: ClientInput, ...names: readonly string[]): Setting | undefined {
  for (const name of names) {
    const value = environment[name];
    if (value)
      return { expansion: `$${name}`, ...(/^\w[\w.-]*$/.test(value) && !isSecret(value) && { literal: value }) };
    if (environment[`${name}_FILE`]) return { expansion: `$(cat "$${name}_FILE")` };
  }
  return undefined;
}

/** `lastArgs` is shell text that follows the user's own arguments. */
export function withVariables(
  variables: Readonly<Record<string, Setting | undefined>>,
  command: readonly string[],
  lastArgs = '',
): readonly string[] {
  const assignments = Object.entries(variables).flatMap(([name, setting]) =>
    setting ? `${name}="${setting.expansion}"` : [],
  );
  if (assignments.length === 0 && lastArgs === '') return command;
  const exported = assignments.length > 0 ? `export ${assignments.join(' ')}; ` : '';
  return ['sh', '-c', `${exported}exec "$@"${lastArgs}`, 'sh', ...command];
}
