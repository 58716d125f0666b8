// Reads the resources that Komodo's TOML files declare, with their positions.
import { parse, TomlError } from 'smol-toml';
import { asMap, isMap, type UnknownMap } from '../json.ts';
import type { Diagnostic, Place } from '../spec/diagnostic.ts';
import type { ComposeFiles } from './compose-files.ts';
import { isExample, isRetired } from './path-names.ts';

const KINDS = ['stack', 'variable', 'repo'] as const;
const MAX_DEPTH = 32;
const RESOURCE = /^[ \t]*(?:\[\[[ \t"']*(?:stack|variable|repo)s?[ \t"']*\]\]|stacks?[ \t]*=[ \t]*\[)/m;
/** Other tools have a `[[stack]]` too. */
const KOMODO_KEY = /\b(?:stacks?\.config|run_directory|file_paths|linked_repo|file_contents)\b|\bconfig\.\w+[ \t]*=/;

export interface Resource {
  readonly kind: (typeof KINDS)[number];
  readonly fields: UnknownMap;
  /** The position of a key, or of the resource if that is not found. */
  place(key?: string): Place;
}

export function readKomodoResources(compose: ComposeFiles): {
  readonly resources: readonly Resource[];
  readonly errors: readonly Diagnostic[];
} {
  const resources: Resource[] = [];
  const errors: Diagnostic[] = [];
  for (const file of compose.paths) {
    if (!/\.toml$/i.test(file) || isExample(file) || isRetired(file)) continue;
    const text = compose.checkout.read(file, true);
    if (typeof text !== 'string') {
      const isKomodo = /komodo|stack|sync/i.test(file) || KOMODO_KEY.test(compose.readText(file).replaceAll('\0', ''));
      if (text.refused === 'missing' || !isKomodo) continue;
      const summary = `cannot read ${file}: ${text.refused === 'not-utf8' ? 'it is not UTF-8' : text.refused}`;
      errors.push({ severity: 'error', code: 'TEXT_UNREADABLE', summary, place: { file, line: 0, column: 0 } });
    } else if (RESOURCE.test(text) || /\[stacks?\.config\]/.test(text))
      try {
        const found = listResources(file, text, parse(text, { maxDepth: MAX_DEPTH }));
        resources.push(...found.filter(({ kind }) => kind !== 'stack' || KOMODO_KEY.test(text)));
      } catch (error) {
        if (!(error instanceof TomlError)) throw error;
        // The further lines quote the file, which may hold secrets.
        const [summary = ''] = error.message.split('\n');
        const place = { file, line: error.line, column: error.column };
        if (KOMODO_KEY.test(text)) errors.push({ severity: 'error', code: 'SPEC_INVALID', summary, place });
      }
  }
  return { resources, errors };
}

/** The parser reports no positions, so they are those of the tables' headers, in order. */
function listResources(file: string, text: string, document: UnknownMap): readonly Resource[] {
  const lines = text.split('\n');
  return KINDS.flatMap((kind) => {
    const header = new RegExp(`^\\s*\\[\\[[\\s"']*${kind}s?[\\s"']*\\]\\]`);
    const starts = lines.flatMap((line, index) => (header.test(line) ? index : []));
    const tables = [document[kind] ?? document[`${kind}s`] ?? []].flat().filter(isMap);
    return tables.map((table, index): Resource => {
      const start = starts[index] ?? -1;
      const own = lines.slice(start + 1, starts[index + 1]);
      const place = (key?: string): Place => {
        const offset = own.findIndex((line) =>
          line
            .split('=')[0]
            ?.split(/\W+/)
            .includes(key ?? '='),
        );
        return { file, line: start + offset + 2, column: 1 };
      };
      return { kind, fields: asMap(table), place };
    });
  });
}

/** Komodo also accepts a list as one string, with commas or line breaks between the items. */
export function readList(value: unknown): readonly string[] {
  if (Array.isArray(value)) return value.map((item) => String(asMap(item).path ?? item));
  return listLines(String(value ?? '')).flatMap((line) => line.split(',').flatMap((item) => item.trim() || []));
}

const listLines = (text: string): readonly string[] =>
  text
    .split('\n')
    .map((line) => line.replace(/(?:^| )#.*/s, '').trim())
    .filter((line) => line !== '' && !line.startsWith('//'));

/** Returns each name with its value as Komodo writes it into an env file, quotes included. Null stands for a malformed line. */
export function readEnvironment(value: unknown): readonly (readonly [string, string] | null)[] {
  if (Array.isArray(value)) return value.map(asMap).map((item) => [String(item.variable), String(item.value ?? '')]);
  return listLines(String(value ?? '')).map((line) => {
    const entry = line.replace(/^-+\s*/, '').replace(/^["']([^"'=:]+[=:].*)["']$/s, '$1');
    const [, name, text = ''] = /^(?:export\s+)?([^=:]*)[=:](.*)$/s.exec(entry) ?? [];
    return name === undefined ? null : [name.trim(), text.trim()];
  });
}
