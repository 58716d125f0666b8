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

const HOST_WITH_PORT = /(?<![\w.-])([\w.-]+)(?::|\s+(?:-p|-P|--port)[\s=]*)(\d+)/g;
/** Matches `CACHE_HOST=db` and `port: 5432`, and captures what stands before `host` or `port`. */
const HOST_OR_PORT =
  /(?<!\w)(\w{0,40}?)(?:host(?:name)?|server|addr(?:ess)?|(port))["']?[ \t]*(?:=>?|:)[ \t]*["']?([\w.-]+)(?![\w(])/gi;
/** A host and a port belong together if their keys begin alike and at most this many characters lie between them. */
const MAX_PAIR_DISTANCE = 300;

/** The usual ports of SQL Server, etcd, MySQL, PostgreSQL, Redis, PgBouncer and MongoDB, which no web application uses. */
export const DATABASE_PORTS: readonly number[] = [1433, 2379, 3306, 5432, 6379, 6432, 27017];

/** Lists each port that the text names, with its host. The two may be separate settings. */
function listEndpoints(text: string): readonly { readonly host: string; readonly port: number }[] {
  const endpoints = Array.from(text.matchAll(HOST_WITH_PORT), ([, host = '', port]) => ({ host, port: Number(port) }));
  const byPrefix = Map.groupBy(text.matchAll(HOST_OR_PORT), ([, prefix = '']) => prefix.toLowerCase());
  for (const settings of byPrefix.values())
    for (const [position, { 2: isPort, 3: port, index }] of settings.entries()) {
      if (!isPort) continue;
      // A file usually has the host before its port, and a section of it may have both in either order.
      const host = [settings[position - 1], settings[position + 1]].find(
        (other) => other && !other[2] && Math.abs(other.index - index) <= MAX_PAIR_DISTANCE,
      )?.[3];
      if (host !== undefined) endpoints.push({ host, port: Number(port) });
    }
  return endpoints;
}

/**
 * Lists the database hosts that Docker's networks do not resolve: addresses and names with a domain. A host also counts
 * if it comes with the usual port of a database, or with one of the `publishedPorts` of known servers. With a published
 * port that is not a usual one, a database's name without a domain counts too, because it is the name of a machine.
 */
export function listRoutedDatabaseHosts(
  texts: readonly string[],
  publishedPorts: readonly number[],
): readonly string[] {
  const text = texts.join('\n').replace(COMMENT, '').replace(URL_LOGIN, '');
  const hasDomain = (host: string): boolean => /\w\.\w/.test(host);
  const named = [...text.matchAll(DATABASE_URL), ...text.matchAll(DATABASE_HOST)].map(([, host = '']) => host);
  const withPort = listEndpoints(text).filter(({ host, port }) => {
    if (DATABASE_PORTS.includes(port)) return hasDomain(host);
    return publishedPorts.includes(port) && (hasDomain(host) || named.includes(host));
  });
  const hosts = new Set([...named.filter(hasDomain), ...withPort.map(({ host }) => host)]);
  return [...hosts].filter((host) => !EXPRESSION.test(host) && !/^(?:127\.|0\.0\.0\.0$|localhost$|tasks\.)/.test(host));
}

/** Whether the path is the socket of a database server, or the folder in which such a server puts it. */
export const isDatabaseSocket = (path: string): boolean =>
  /\/run\/(?:postgresql|mysqld?|mariadb|redis|valkey)$|\.s\.PGSQL\.\d+$|(?:mysql|maria|mongo|redis|valkey)[^/]*(?:\/[^/]*)?\.sock$/.test(
    path,
  );
