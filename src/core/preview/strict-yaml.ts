// Parses an untrusted Compose file, and refuses the YAML that Compose's parser could read differently from ours.
import { isScalar, parseAllDocuments, visit } from 'yaml';
import { parseDocuments } from '../spec/yaml.ts';
import { notPreviewed } from './not-previewed.ts';

/** Compose ends a line, and thus a comment, at some of these. The others indicate another encoding. */
const AMBIGUOUS_CHARACTER = /[\0\u0085\u2028\u2029\ufffd]|\r(?!\n)|.\ufeff/s;
/**
 * `!reset` is replaced with this tag before parsing, because our YAML reader would drop the tagged value unchecked.
 * Both tags have the same length.
 */
const RESET_STAND_IN = '!other';
const SAFE_TAG = /^(?:!other|!override|tag:yaml\.org,2002:(?:str|int|float|bool|null))$/;

export function parseStrictYaml(written: string): readonly unknown[] {
  const refuse = () => notPreviewed('a Compose file uses YAML syntax that a preview cannot check');
  const text = written.replaceAll('!reset', RESET_STAND_IN);
  const { parsed, diagnostics } = parseDocuments('', text);
  if (diagnostics.length > 0 || AMBIGUOUS_CHARACTER.test(text) || /^%/m.test(text)) throw refuse();
  for (const document of parseAllDocuments(text, { merge: false, uniqueKeys: false, logLevel: 'silent' }))
    visit(document, (_, node) => {
      const { tag, anchor, items } = (node ?? {}) as { tag?: string; anchor?: string; items?: { key?: unknown }[] };
      if ((tag && !SAFE_TAG.test(tag)) || (anchor && !/^[\w-]+$/.test(anchor))) throw refuse();
      const mergeKeys = (items ?? []).flatMap(({ key }) => (isScalar(key) && key.value === '<<' ? [key] : []));
      if (mergeKeys.length > 1 || mergeKeys.some((key) => key.type !== 'PLAIN' || key.tag)) throw refuse();
    });
  return parsed.map(({ value }) => value);
}
