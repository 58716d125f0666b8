// Reads `.gitmodules`. Only paths and URLs count: `branch` and `update` cannot change what a commit pins.

/** Returns the URL of each submodule by its path. */
export function parseGitmodules(text: string): ReadonlyMap<string, string> {
  const sections = new Map<string, Map<string, string>>();
  let section: Map<string, string> | undefined;
  for (const line of text.split('\n').map((raw) => raw.trim())) {
    if (line.startsWith('[')) {
      const name = /^\[submodule\s+"(.*)"\]/i.exec(line)?.[1];
      if (name !== undefined && !sections.has(name)) sections.set(name, new Map());
      section = name === undefined ? undefined : sections.get(name);
    }
    const [, key, value = ''] = /^(path|url)\s*=((?:[^"#;\\]|\\.|"(?:[^"\\]|\\.)*")*)/i.exec(line) ?? [];
    if (key !== undefined) section?.set(key.toLowerCase(), value.trim().replace(/\\(.)|"/g, '$1'));
  }
  const urls = new Map<string, string>();
  for (const fields of sections.values()) {
    const [path, url] = [fields.get('path'), fields.get('url')];
    if (path && url) urls.set(path, url);
  }
  return urls;
}
