// Formats Markdown for the reference pages.

export const code = (text: string): string => `\`${text}\``;

/** Escapes what Markdown would interpret outside code spans. */
export const escapeText = (text: string): string =>
  text.replace(/`[^`]*`|[<*]/g, (match) => (match.length > 1 ? match : `\\${match}`));

/** Returns an empty string if there are no rows. */
export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return '';
  const formatRow = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => escapeText(cell).replaceAll('|', '\\|')).join(' | ')} |`;
  return [formatRow(header), `|${'---|'.repeat(header.length)}`, ...rows.map(formatRow)].join('\n');
}

export const linkToHeading = (heading: string): string =>
  `[${heading}](#${heading
    .toLowerCase()
    .replace(/[^\w -]/g, '')
    .replaceAll(' ', '-')})`;
