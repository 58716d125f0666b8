// Wraps help text to 80 columns.

const WIDTH = 80;
/** A longer term gets a line of its own, so that it does not squeeze every description. */
const MAX_TERM_WIDTH = 30;

function fillLines(words: readonly string[], width: number): string[] {
  const lines: string[] = [];
  for (const word of words) {
    const last = lines.at(-1);
    if (last !== undefined && last.length + 1 + word.length <= width) lines[lines.length - 1] = `${last} ${word}`;
    else lines.push(word);
  }
  return lines;
}

/** Breaks `text` at spaces. The first line starts with `label`, and the others are indented to match. */
export const wrapText = (text: string, label = ''): string =>
  label + fillLines(text.split(' '), WIDTH - label.length).join(`\n${' '.repeat(label.length)}`);

/** Breaks a shell command with backslashes and never inside quotes, so that it can still be pasted. */
export function wrapShellCommand(command: string, label: string): string {
  if (label.length + command.length <= WIDTH) return label + command;
  const width = WIDTH - label.length - ' \\'.length;
  // A flag stays with its value if both fit on one line.
  const words = (command.match(/(?:--\S+ (?!-))?(?:"[^"]*"|\S+)/g) ?? []).flatMap((word) =>
    word.length > width ? (word.match(/"[^"]*"|\S+/g) ?? []) : [word],
  );
  return label + fillLines(words, width).join(` \\\n${' '.repeat(label.length)}`);
}

export type Definition = readonly [term: string, description: string];

const measureTerms = (rows: readonly Definition[]): number =>
  Math.max(4, ...rows.map(([term]) => term.length).filter((length) => length <= MAX_TERM_WIDTH));

export function formatDefinitions(title: string, rows: readonly Definition[]): string {
  const termWidth = measureTerms(rows);
  const describe = (term: string, description: string): string =>
    wrapText(description, `  ${term.padEnd(termWidth)}  `);
  const lines = rows.map(([term, description]) =>
    term.length <= termWidth ? describe(term, description) : `${wrapText(term, '  ')}\n${describe('', description)}`,
  );
  return [title, ...lines].join('\n');
}
