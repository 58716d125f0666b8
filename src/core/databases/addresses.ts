// Reads from a service's settings which servers it connects to. Servers have common words as names, such as `db`, and a
// wrong match stops a service during a restore.

/** Comments, URLs without a server, the schemes of other URLs, and the parts of a path or of an image's name. */
const NO_ADDRESS =
  /^[ \t]*(?:#|;|\/\/).*|\b(?:s3|gs|file|unix|sqlite3?):\/\/[^\s"',;]*|\b\w+(?=:\/\/)|(?<!(?<!\/)\/|\/dev\/tcp)\/[\w.-]+/gim;
const URL_LOGIN = /(?<=:\/\/)[^\s/"]{1,2000}@/g;
/** Matches `//db`, `@db`, `tcp(db)`, `-h db`, `DB_HOSTS=db,other`, `host: db`, `'DB_HOST', 'db'`, `<host>db` and `db:5432`. */
const HOSTS =
  /(?:\/\/|@|tcp\(|\s(?:-h|--host)\s+|(?:host(?:name)?|server|addr(?:ess)?|url)s?(?:["']?[ \t]*(?:=>?|[:>])|["'],)[ \t]*)\[?["']?([\w.,-]+)(?![\w(])|(?<![\w.-])([\w.-]+):\d/gi;

export interface Addresses {
  /** The words that stand where a host name would. */
  readonly hosts: ReadonlySet<string>;
  /** All words that could be a host name. */
  readonly words: ReadonlySet<string>;
}

export function readAddresses(texts: readonly string[]): Addresses {
  const text = texts.join('\n').replace(URL_LOGIN, '').replace(NO_ADDRESS, ' ');
  return {
    hosts: new Set(text.matchAll(HOSTS).flatMap(([, list, beforePort]) => (list ?? beforePort)!.split(','))),
    words: new Set(text.match(/\w(?:[\w.-]*\w)?/g)),
  };
}
