// Redacts known secret values from output. It does not detect secrets by pattern.
import { escapeGoJson } from '../../core/render/secrets/token.ts';

export const REDACTED = '[redacted]';

/** Redacting shorter values would hide ordinary words and numbers, and such a short secret protects nothing. */
const MIN_LENGTH = 4;
/** Each line of a multi-line secret is also redacted separately, unless it is as short as a lone bracket. */
const MIN_LINE_LENGTH = 8;
const TABLE_SIZE = 1 << 16;

export class Redactor {
  readonly #values = new Set<string>();
  /** The encoded forms of all secrets, indexed by their first four characters, longest first. */
  readonly #byStart = new Map<string, string[]>();
  /**
   * Marks the hash of each four-character prefix in `#byStart`, so that `redact` can skip most positions without
   * allocating a string.
   */
  readonly #mayStart = new Uint8Array(TABLE_SIZE);
  #longest = 0;

  /**
   * Registers a secret, along with its base64, URL-encoded, quoted and Compose-escaped forms. Values under four
   * characters are ignored.
   */
  add(value: string): void {
    if (value.length < MIN_LENGTH || this.#values.has(value)) return;
    this.#values.add(value);
    for (const form of listEncodedForms(value)) this.#addForm(form);
    const lines = value.split(/\r?\n/);
    if (lines.length === 1) return;
    for (const line of lines) {
      const text = line.trim();
      // PEM delimiters are not secret, and they show the reader what kind of value was redacted.
      if (text.length >= MIN_LINE_LENGTH && !text.startsWith('-----')) this.add(text);
    }
  }

  /**
   * The length of the longest encoded form of any secret. Text that is split into chunks needs this much overlap to be
   * redacted safely.
   */
  get longest(): number {
    return this.#longest;
  }

  /** Also finds a secret that is wrapped across lines. All line breaks are preserved. */
  redact(text: string): string {
    if (this.#longest === 0 || text.length < MIN_LENGTH) return text;
    const { flat, breaks } = stripLineBreaks(text);
    let out = '';
    let copied = 0;
    let nextBreak = 0;
    let offset = 0;
    const copyUpTo = (to: number): void => {
      for (; nextBreak < breaks.length && breaks[nextBreak]!.at <= to; nextBreak += 1) {
        out += flat.slice(copied, breaks[nextBreak]!.at) + breaks[nextBreak]!.text;
        copied = breaks[nextBreak]!.at;
      }
      out += flat.slice(copied, to);
    };
    while (offset <= flat.length - MIN_LENGTH) {
      const form = this.#mayStart[hashAt(flat, offset)] === 1 ? this.#match(flat, offset) : undefined;
      if (form === undefined) {
        offset += 1;
        continue;
      }
      copyUpTo(offset);
      out += REDACTED;
      offset += form.length;
      for (; nextBreak < breaks.length && breaks[nextBreak]!.at < offset; nextBreak += 1)
        out += breaks[nextBreak]!.text;
      copied = offset;
    }
    if (out === '') return text;
    copyUpTo(flat.length);
    return out;
  }

  #match(text: string, offset: number): string | undefined {
    return this.#byStart.get(text.slice(offset, offset + MIN_LENGTH))?.find((form) => text.startsWith(form, offset));
  }

  #addForm(wrapped: string): void {
    const form = stripLineBreaks(wrapped).flat;
    if (form.length < MIN_LENGTH) return;
    const start = form.slice(0, MIN_LENGTH);
    const forms = this.#byStart.get(start) ?? [];
    if (forms.includes(form)) return;
    forms.push(form);
    forms.sort((left, right) => right.length - left.length);
    this.#byStart.set(start, forms);
    this.#mayStart[hashAt(form, 0)] = 1;
    this.#longest = Math.max(this.#longest, form.length);
  }
}

/** The process-wide redactor. The vault and credential readers register secrets, and all output passes through it. */
export const redactor = new Redactor();

/** Removes the line breaks from a text and returns their positions. */
function stripLineBreaks(text: string): {
  readonly flat: string;
  readonly breaks: readonly { readonly at: number; readonly text: string }[];
} {
  if (!text.includes('\n')) return { flat: text, breaks: [] };
  const breaks: { at: number; text: string }[] = [];
  const lines: string[] = [];
  let from = 0;
  let size = 0;
  for (let end = text.indexOf('\n'); end >= 0; end = text.indexOf('\n', from)) {
    const lineEnd = end > from && text[end - 1] === '\r' ? end - 1 : end;
    lines.push(text.slice(from, lineEnd));
    size += lineEnd - from;
    breaks.push({ at: size, text: text.slice(lineEnd, end + 1) });
    from = end + 1;
  }
  lines.push(text.slice(from));
  return { flat: lines.join(''), breaks };
}

function hashAt(text: string, offset: number): number {
  const a = text.charCodeAt(offset);
  const b = text.charCodeAt(offset + 1);
  const c = text.charCodeAt(offset + 2);
  const d = text.charCodeAt(offset + 3);
  return (a ^ (b << 4) ^ (c << 8) ^ (d << 11)) & (TABLE_SIZE - 1);
}

const escapeJson = (text: string): string => JSON.stringify(text).slice(1, -1);

function listEncodedForms(value: string): ReadonlySet<string> {
  const forms = new Set<string>();
  for (const variant of [value, value.trim()].flatMap((text) => [text, text.replaceAll('$', '$$$$')])) {
    // Compose quotes a value in its message, and then quotes that message in its log.
    for (const quoted of [escapeJson(variant), escapeGoJson(variant)]) forms.add(quoted).add(escapeJson(quoted));
    forms.add(variant).add(variant.replace(/\s+/g, ' '));
    // These are the forms between the single quotes of YAML and of a shell.
    for (const quote of ["''", "'\\''"]) forms.add(variant.replaceAll("'", quote));
  }
  for (const encoded of listUrlForms(value)) forms.add(encoded);
  const bytes = Buffer.from(value, 'utf8');
  for (const encoded of listBase64Forms(bytes)) forms.add(encoded);
  // `echo value | base64` also encodes a newline, but that only changes characters after the part that is matched.
  return forms;
}

function listUrlForms(value: string): readonly string[] {
  // A value with a lone surrogate cannot be URL-encoded, so it has no such form.
  if (!value.isWellFormed()) return [];
  const component = encodeURIComponent(value);
  const strict = component.replace(/[!'()*]/g, (found) => `%${found.charCodeAt(0).toString(16).toUpperCase()}`);
  const uri = encodeURI(value);
  const plus = strict.replaceAll('%20', '+');
  return [component, strict, uri, plus].flatMap((form) => [
    form,
    form.replace(/%[0-9A-F]{2}/g, (found) => found.toLowerCase()),
  ]);
}

/**
 * Returns the padded base64 encoding, plus the characters that depend only on these bytes for each of the three
 * alignments that they can have inside longer encoded data.
 */
function listBase64Forms(bytes: Buffer): readonly string[] {
  const forms = [bytes.toString('base64')];
  for (const alignment of [0, 1, 2]) {
    const encoded = Buffer.concat([Buffer.alloc(alignment), bytes]).toString('base64');
    forms.push(encoded.slice(Math.ceil((alignment * 8) / 6), Math.floor(((alignment + bytes.length) * 8) / 6)));
  }
  return forms.flatMap((form) => [form, form.replaceAll('+', '-').replaceAll('/', '_')]);
}
