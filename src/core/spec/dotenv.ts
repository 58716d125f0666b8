// Reads `.env` files far enough to find a project's Compose files and profiles. Compose itself evaluates the rest.

/** Later lines win. Variables are not interpolated, and only the first line of a multi-line value is read. */
export function parseDotenv(text: string): Readonly<Record<string, string>> {
  const values: Record<string, string> = {};
  for (const line of text.split(/\r?\n/)) {
    const match = /^\s*(?:export\s+)?([A-Za-z_][A-Za-z0-9_.]*)\s*[=:]\s*(.*)$/s.exec(line);
    if (!match) continue;
    const raw = (match[2] ?? '').trim();
    const quoted = /^(["'])(.*?)\1/.exec(raw);
    values[match[1] ?? ''] = quoted ? (quoted[2] ?? '') : raw.replace(/\s+#.*$/, '').trim();
  }
  return values;
}

export const splitEnvList = (text: string | undefined, separator: string): readonly string[] =>
  (text ?? '')
    .split(separator)
    .map((part) => part.trim())
    .filter((part) => part !== '');
