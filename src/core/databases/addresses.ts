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

const DATABASE_URL =
  /\b(?:postgres(?:ql)?|pgsql|mysql2?|mariadb|mongodb|rediss?|valkey|amqps?|sqlserver|mssql|clickhouse)(?:\+\w+)?:\/\/([\w.-]+)/gi;
/** Matches `DB_HOST=db`, `PGHOST=db`, `database__connection__host=db` and `"dbhost" => "db"`. */
const DATABASE_HOST =
  /(?<![a-z])(?:db|database|pg|postgres(?:ql)?|mysql|mariadb|mongo(?:db)?|redis|valkey)\w{0,40}?(?:host(?:name)?|server|addr(?:ess)?)["']?[ \t]*(?:=>?|:)[ \t]*["']?([\w.-]+)(?![\w(])/gi;
/** Mounted files may be code, in which a setting comes from an expression such as `process.env.DB_HOST`. */
const EXPRESSION = /^(?:process|os|env|config|settings|self|this|import)\.|[A-Z_]/;
const COMMENT = /^[ \t]*(?:#|;|\/\/).*/gm;

/**
 * Lists the database hosts that Docker's networks do not resolve: addresses and names with a domain. A host also counts
 * if it stands before one of the `publishedPorts` of known servers.
 */
export function listRoutedDatabaseHosts(
  texts: readonly string[],
  publishedPorts: readonly number[],
): readonly string[] {
  const text = texts.join('\n').replace(COMMENT, '').replace(URL_LOGIN, '');
  const named = [...text.matchAll(DATABASE_URL), ...text.matchAll(DATABASE_HOST)];
  const withPort = text
    .matchAll(/(?<![\w.-])([\w.-]+)(?::|\s+(?:-p|--port)[\s=]*)(\d+)/gi)
    .filter(([, , port]) => publishedPorts.includes(Number(port)));
  const hosts = new Set([...named, ...withPort].map(([, host = '']) => host));
  return [...hosts].filter(
    (host) => /\w\.\w/.test(host) && !EXPRESSION.test(host) && !/^(?:127\.|0\.0\.0\.0$|tasks\.)/.test(host),
  );
}
