// Recognises a change of nothing but image tags and digests. Only such a change may be rehearsed with real data and
// secrets before anyone has approved it, so whatever is not understood here must stay the same byte for byte.
import { CST, Lexer } from 'yaml';

export interface FileVersion {
  readonly mode: string;
  /** Decoded as Latin-1, which keeps every byte. */
  readonly text: string;
}

/** A side is null if the file does not exist there. */
export interface ChangedFile {
  readonly path: string;
  readonly before: FileVersion | null;
  readonly after: FileVersion | null;
}

/** Text that must not change, or the parts of an image reference that remain without its version. */
type Part = string | readonly string[];

const MAX_REFERENCE_LENGTH = 512;
const VARIABLE = String.raw`\$\w+\b|\$\{\w+(?::?-[\w.:/-]*)?\}|\{\{ *[\w.]+ *\}\}`;
const NAME = String.raw`(?:[\w.-]|${VARIABLE})+`;
const REPOSITORY = String.raw`(?:${NAME}:\d+/)?(?:${NAME}/)*${NAME}`;
const TAG = String.raw`\w[\w.-]{0,127}`;
const DIGEST = '(?:@sha256:[0-9a-f]{64})?';
const WITH_DEFAULT = String.raw`\$\{\w+:?-`;
/** The groups capture what must stay. A version ends its reference, so a registry's port is never taken for a tag. */
const REFERENCES = [
  String.raw`(${WITH_DEFAULT}${REPOSITORY})(?::${TAG})?${DIGEST}(\})`,
  String.raw`(${REPOSITORY}:${WITH_DEFAULT})${TAG}${DIGEST}(\}[\w.-]*)${DIGEST}`,
  `(${REPOSITORY})(?::${TAG})?${DIGEST}`,
].map((form) => new RegExp(String.raw`^(["']?)${form}\1$`));

/** It has no character that a template engine reads, or at which some YAML parser ends a line. */
const PLAIN_COMMENT = /^#[\w .:@/=+-]*$/;
const FROM = /^(?<!\\[ \t\r]*\n)([ \t]*FROM[ \t]+(?:--platform=\S+[ \t]+)?)(\S+)(?=(?:[ \t]+AS[ \t]+\S+)?[ \t]*$)/gim;

export function isImageBump(files: readonly ChangedFile[]): boolean {
  return files.every(({ path, before, after }) => {
    if (!before || !after || before.mode !== after.mode || !['100644', '100755'].includes(before.mode)) return false;
    const isDockerfile = /(?:^|[/.])(?:Dockerfile|Containerfile)(?:[.-][^/]*)?$/i.test(path);
    const split = /\.ya?ml$/.test(path) ? splitYaml : isDockerfile ? splitDockerfile : null;
    return split !== null && JSON.stringify(split(before.text)) === JSON.stringify(split(after.text));
  });
}

export function dropVersion(reference: string): Part {
  if (reference.length > MAX_REFERENCE_LENGTH) return reference;
  return REFERENCES.flatMap((form) => [form.exec(reference)?.slice(1)]).find(Boolean) ?? reference;
}

/** The lexer keeps scripts, strings and comments in one piece, and also gets through an app's template. */
function splitYaml(text: string): readonly Part[] {
  // The lexer's own markers must not be confused with the text.
  if ([CST.SCALAR, CST.DOCUMENT, CST.FLOW_END].some((marker) => text.includes(marker))) return [text];
  const tokens = [...new Lexer().lex(text)].filter((token) => token !== CST.SCALAR);
  const skipSpace = (index: number): number => (/^[ \t]+$/.test(tokens[index] ?? '') ? index + 1 : index);
  const values = tokens.flatMap((token, index) =>
    /^(["']?)image\1$/.test(token) && tokens[index + 1] === ':' ? skipSpace(index + 2) : [],
  );
  // An image can also be defined under any other key, and be used through its anchor.
  const anchors = new Set(values.map((index) => tokens[index]?.replace(/^\*/, '&')));
  for (const [index, token] of tokens.entries())
    if (token.startsWith('&') && anchors.has(token)) values.push(skipSpace(index + 1));
  const parts: Part[] = [...tokens];
  for (const index of values) {
    const next = skipSpace(index + 1);
    const part = dropVersion(tokens[index] ?? '');
    if (typeof part === 'string' || !/^(?:[\r\n#,}]|$)/.test(tokens[next] ?? '')) continue;
    parts[index] = part;
    // Bots repeat the version in a comment.
    if (next > index + 1 && PLAIN_COMMENT.test(tokens[next] ?? '')) parts.fill('', index + 1, next + 1);
  }
  return parts.filter((part) => part !== '');
}

function splitDockerfile(text: string): readonly Part[] {
  // With a tag, the name of a stage would become that of a repository.
  const stages = new Set(['scratch', ...(text.toLowerCase().match(/(?<=\sas[ \t]{1,99})\S+/g) ?? [])]);
  return text
    .split(FROM)
    .map((part, index) => (index % 3 === 2 && !stages.has(part.toLowerCase()) ? dropVersion(part) : part));
}
