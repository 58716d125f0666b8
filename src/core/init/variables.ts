// Approximates Compose's interpolation for `windlass init`, which runs without Docker. No deploy uses these values.

export type Variables = ReadonlyMap<string, string>;

/** Matches `$$`, `$NAME` and `${NAME<operator><argument>}`, where the argument may hold one more level of braces. */
const VARIABLE = /\$(?:\$|([A-Za-z_]\w*)|\{([A-Za-z_]\w*)(?:(:?)([-+?])((?:[^{}]|\{[^{}]*\})*))?\})/g;

/** The text holds a SOPS value, which init does not decrypt. */
export const isEncrypted = (text: string): boolean => text.includes('ENC[AES256_GCM,');

/** Calls `onUse` for each variable that has no default. */
export function substituteVariables(text: string, variables: Variables, onUse?: (name: string) => void): string {
  return text.replace(VARIABLE, (_match, ...groups: (string | undefined)[]) => {
    const [bare, braced, colon, operator, argument = ''] = groups;
    const name = bare ?? braced;
    if (name === undefined) return '$';
    const value = variables.get(name) ?? '';
    const isSet = colon ? value !== '' : variables.has(name);
    if (operator === '-') return isSet ? value : substituteVariables(argument, variables, onUse);
    if (operator === '+') return isSet ? substituteVariables(argument, variables, onUse) : '';
    onUse?.(name);
    return value;
  });
}
