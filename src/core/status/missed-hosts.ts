// Reads from the output of a failed program which hosts it could not reach. The evidence is the position of a line and
// the names that it shares with the stack's settings, so that the program need not be known.

/** What the common resolvers and network libraries print if there is no way out of a network. */
export const NO_WAY_OUT =
  /network (?:is )?unreachable|no route to host|bad address '|(?:not|unable to) resolve host|failure (?:in name resolution|resolving)|name or service not known|name does not resolve|could not translate host name|no such host|server misbehaving|getaddrinfo|UnknownHostException|\b(?:ENETUNREACH|EHOSTUNREACH|EAI_AGAIN|ENOTFOUND)\b/i;
const TROUBLE =
  /unreachable|unresolv|unavailable|timed out|SERVFAIL|waiting for|host not found|(?:unknown|bad|no such) (?:host|address|server)|(?:not|n't|unable|fail\w*|no)\W+(?:\w+ )?(?:connect|reach|resolv|contact|dial|fetch|download|look ?up|answer|respon)|(?:connect\w*|look ?up|dns|resolution|request)\b.{0,80}\b(?:fail|error)/i;
/** The program says that it goes on. */
const TOLERATED = /\b(?:warn(?:ing)?|continuing|ignor(?:ed|ing)|skipp(?:ed|ing)|optional)\b/i;
/** These lines give no cause of their own: the parts of a stack trace, a farewell, and the lines of an access log. */
const FILLERS = [
  /^(?:\s|\P{L}*$|#\d|goroutine \d|Node\.js v|Stack trace|note: run with|[\w./*()-]+\([^:]*\)$)/u,
  /^\P{L}*(?:\w+\W+)?(?:exit(?:ing|ed)?(?: with)?(?: status| code)?|giving up|abort(?:ing|ed)|shutting down|retrying)\P{L}*$/iu,
  / HTTP\/[\d.]+" \d{3} /,
];
/** Matches a host name in a URL, before a port, or as the value of a setting such as `DB_HOST`. */
const HOST = /(?:\/\/|@|(?:host(?:name)?|server|addr(?:ess)?|url)=)([\w.-]+)(?![\w.-]|:\/\/)|(?<![\w.-])([\w.-]+):\d/gi;
const URL_HOST = /:\/\/(?:[^\s/@]{1,200}@)?([\w.-]+)/g;
const URL_LOGIN = /(?<=:\/\/)[^\s/"]{1,2000}@/g;
const HOST_VARIABLE = /^\w*host(?:name)?=([\w.-]+)(?::\d+)?$/gim;
/** Only common endings count, because the names of files and classes look like domains too. */
const PUBLIC_DOMAIN = /^[a-z\d.-]+(?<!example)\.(?:com|org|net|io|co|dev|ai)$/;

export interface SettingNames {
  readonly words: ReadonlySet<string>;
  /** The words that stand where a host name would. Some are none, such as the domain of a mail address. */
  readonly hosts: ReadonlySet<string>;
  /** The words that occur only as the host of a URL. */
  readonly urlHosts: ReadonlySet<string>;
  /** The words that a DNS server may see. Of a secret, that is only a host which the stack would look up itself. */
  readonly publicWords: ReadonlySet<string>;
}

const listWords = (text: string): readonly string[] => text.match(/\w(?:[\w.-]*\w)?/g) ?? [];
const listWordsOutsideUrls = (text: string): readonly string[] => listWords(text.replace(URL_HOST, ' '));

export function readSettingNames(texts: readonly string[], redact: (text: string) => string): SettingNames {
  const text = texts.join('\n').replace(URL_LOGIN, '');
  const redacted = redact(texts.join('\n')).replace(URL_LOGIN, '');
  const certainHosts = [...text.matchAll(URL_HOST), ...text.matchAll(HOST_VARIABLE)].map(([, host]) => host!);
  const elsewhere = new Set(listWordsOutsideUrls(text));
  return {
    words: new Set(listWords(text)),
    hosts: new Set(text.matchAll(HOST).map(([, first, second]) => (first ?? second)!)),
    urlHosts: new Set(text.matchAll(URL_HOST).flatMap(([, host = '']) => (elsewhere.has(host) ? [] : [host]))),
    publicWords: new Set([...listWords(redacted), ...certainHosts]),
  };
}

export interface Complaint {
  /** The words of the complaint, among which the host's name may be. */
  readonly words: readonly string[];
  /** The public domains that it names, other than in a link. */
  readonly domains: readonly string[];
  /** Whether it quotes a resolver or the kernel, so that it is about the network even if it names no known host. */
  readonly isFromSystem: boolean;
}

/**
 * Returns the program's last words, if they are about reaching a host. An earlier line is no evidence, because the
 * program got past it. A program that still runs must have repeated them, as it does for each try or request.
 */
export function findComplaint(log: readonly string[], isRunning: boolean): Complaint | null {
  const lines = log.filter((line) => NO_WAY_OUT.test(line) || !FILLERS.some((filler) => filler.test(line)));
  const last = lines.at(-1) ?? '';
  const withoutNumbers = (line: string): string => line.replace(/\d+/g, '');
  const isRepeated = lines.slice(0, -1).map(withoutNumbers).includes(withoutNumbers(last));
  if (TOLERATED.test(last) || (isRunning && !isRepeated)) return null;
  const isFromSystem = NO_WAY_OUT.test(last);
  if (!isFromSystem && !TROUBLE.test(last)) return null;
  const domains = listWordsOutsideUrls(last).filter((word) => PUBLIC_DOMAIN.test(word));
  return { words: listWords(last.replace(NO_WAY_OUT, ' ')), domains, isFromSystem };
}
