// Masks what looks like a secret in a configuration file of any format. When in doubt, it hides the value.
import { SECRET_ASSIGNMENT } from '../render/secrets/secret-names.ts';
import { HIDDEN } from '../render/secrets/secret-values.ts';

/** Only this much of a line is scanned, which bounds the work of the patterns. A printed line is cut much earlier. */
const MAX_SCANNED_LENGTH = 1_000;

const SECRET_FILE =
  /(?:^|[/._-])(?:env|secrets?|passwords?|passwd|htpasswd|htdigest|pgpass|netrc|shadow|userlist|tokens?|credentials?|keys?|keyfile|apikey|pem|id_[a-z0-9]+)(?:$|[/._-])/i;
const URL_CREDENTIALS = /(?<=:\/\/)\S+(?=@)|(?<=\w:)[^\s/@]+(?=@(?!sha256:))/g;
const PASSWORD_HASH = /\$(?:\d[a-z]?|y|apr1|argon2\w*|pbkdf2[\w-]*|scrypt)\$\S+|\{S?SHA\d*\}\S+/g;
const LONG_WORD = /[\w+/-]{20,}=*/g;

/** Whether the path suggests that the whole file is secret. */
export const isSecretFile = (path: string): boolean => SECRET_FILE.test(path);

/** Keys and tokens switch between letters and digits more often than names and paths do. */
const looksRandom = (word: string): boolean =>
  (word.match(/[a-z]\d|\d[a-z]/gi)?.length ?? 0) >= 3 || /[a-z\d]{32}/i.test(word);

const maskValues = (text: string): string =>
  text
    .replace(URL_CREDENTIALS, HIDDEN)
    .replace(PASSWORD_HASH, HIDDEN)
    .replace(LONG_WORD, (word) => (looksRandom(word) ? HIDDEN : word));

/** Returns the text that ends a value which continues on the next lines, or null. */
function findTerminator(value: string): string | null {
  const heredoc = /^<<[-~]?["']?(\w+)/.exec(value)?.[1];
  const quote = /^(?:"""|'''|["'`])/.exec(value)?.[0];
  return heredoc ?? (quote !== undefined && !value.includes(quote, quote.length) ? quote : null);
}

/** Returns one line for each line of `text`. It needs the whole file, because a secret can span lines. */
export function maskLines(text: string): string[] {
  let terminator: string | null = null;
  /** The indentation of the secret key that the current line may belong to. */
  let keyIndent: number | null = null;
  return text.split('\n').map((whole) => {
    const line = whole.slice(0, MAX_SCANNED_LENGTH).replace(/\r$/, '');
    const indent = line.search(/\S/);
    if (indent < 0) return line;
    const hidden = line.slice(0, indent) + HIDDEN;
    if (/-----BEGIN /.test(whole)) terminator = '-----END ';
    if (terminator !== null) {
      if (whole.includes(terminator)) terminator = null;
      return hidden;
    }
    if (keyIndent !== null && (indent > keyIndent || (indent === keyIndent && /^\s*(?:- |"?value\b)/.test(line))))
      return hidden;
    const name = SECRET_ASSIGNMENT.exec(line);
    keyIndent = name && !/^\s*(?:#|\/\/|;)/.test(line) ? indent : null;
    if (!name) return maskValues(line);
    const valueStart = name.index + name[0].length;
    terminator = findTerminator(whole.slice(valueStart));
    return maskValues(line.slice(0, valueStart)) + (valueStart < line.length ? HIDDEN : '');
  });
}
