// Splits a command string into arguments as Compose does. Quotes and backslashes are the only shell syntax.

/** Throws on an unclosed quote. */
export function splitCommand(command: string | readonly string[]): readonly string[] {
  if (typeof command !== 'string') return command;
  const words: string[] = [];
  let word: string | null = null;
  let quote = '';
  for (let index = 0; index < command.length; index++) {
    const char = command[index]!;
    if (char === '\\' && quote !== "'" && index + 1 < command.length) {
      index++;
      word = (word ?? '') + command[index];
    } else if (quote !== '') {
      if (char === quote) quote = '';
      else word = (word ?? '') + char;
    } else if (char === '"' || char === "'") {
      quote = char;
      word ??= '';
    } else if (/\s/.test(char)) {
      if (word !== null) words.push(word);
      word = null;
    } else word = (word ?? '') + char;
  }
  if (quote !== '') throw new Error(`quote ${quote} is not closed in command: ${command}`);
  if (word !== null) words.push(word);
  return words;
}
