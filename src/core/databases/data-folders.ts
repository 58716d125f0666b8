// Tells from a container's settings whether it runs a database server, and where that server keeps its files.
import { posix } from 'node:path';
import { getImageName } from '../images/image-name.ts';
import type { ContainerSettings } from '../takeover/settings.ts';
import { isServerImage } from './products.ts';

export interface Server {
  readonly product: string;
  /** A pattern for the name of its program. */
  readonly program: string;
  readonly image: RegExp;
  /** The option and the variables that move its files. */
  readonly option?: string;
  readonly variables?: readonly string[];
  /** Where the usual images keep its files. */
  readonly folders: readonly string[];
}

const SERVERS: readonly Server[] = [
  {
    product: 'PostgreSQL',
    program: 'postgres|postmaster',
    image: /postg|^pg|timescale/,
    option: '-D',
    variables: ['PGDATA', 'POSTGRESQL_DATA_DIR'],
    folders: ['/var/lib/postgresql/data', '/bitnami/postgresql/data', '/home/postgres/pgdata/data'],
  },
  {
    product: 'MySQL or MariaDB',
    program: '(?:mysqld|mariadbd)(?:[-_]safe)?',
    image: /mysql|maria|percona/,
    option: '--datadir',
    folders: ['/var/lib/mysql', '/bitnami/mysql/data', '/bitnami/mariadb/data', '/config/databases'],
  },
  {
    product: 'MongoDB',
    program: 'mongod',
    image: /mongo/,
    option: '--dbpath',
    folders: ['/data/db', '/bitnami/mongodb/data/db'],
  },
  {
    product: 'Redis',
    program: '(?:redis|valkey|keydb|redict)-server|dragonfly',
    image: /redis|valkey|keydb|dragonfly/,
    option: '--dir',
    folders: ['/data', '/bitnami/redis/data', '/bitnami/valkey/data'],
  },
  { product: 'InfluxDB', program: 'influxd', image: /influx/, folders: ['/var/lib/influxdb', '/var/lib/influxdb2'] },
  { product: 'CouchDB', program: 'couchdb', image: /couchdb/, folders: ['/opt/couchdb/data'] },
  { product: 'ClickHouse', program: 'clickhouse-server', image: /clickhouse/, folders: ['/var/lib/clickhouse'] },
  { product: 'Cassandra', program: 'cassandra', image: /cassandra/, folders: ['/var/lib/cassandra'] },
  { product: 'Neo4j', program: 'neo4j', image: /neo4j/, folders: ['/data'] },
  { product: 'SQL Server', program: 'sqlservr', image: /mssql|^server$/, folders: ['/var/opt/mssql/data'] },
  {
    product: 'Elasticsearch or OpenSearch',
    program: 'eswrapper|elasticsearch|opensearch',
    image: /search/,
    folders: ['/usr/share/elasticsearch/data', '/usr/share/opensearch/data'],
  },
];

/** What may come before a program's name. A client has `postgres` among its arguments, as a host or a user. */
const BEFORE_PROGRAM = String.raw`(?:^|[;&|\n]|\s-[a-z]*c\s|\bexec\s|\.sh\s|\s--\s|\b(?:gosu|su-exec)\s+\S+\s)\s*["']?(?:\S*/)?`;

export const findServerProgram = (commandLines: readonly string[]): Server | undefined =>
  SERVERS.find(({ program }) => {
    const call = new RegExp(`${BEFORE_PROGRAM}(?:${program})(?:[\\s"';]|$)`);
    return commandLines.some((line) => call.test(line.slice(0, 10_000)));
  });

export const getCommandLine = ({ entrypoint, command }: ContainerSettings): string =>
  [...(entrypoint ?? []), ...(command ?? [])].join(' ');

/** `settings` are those of a Compose service, without what its image adds. */
export function findDeclaredServer(settings: ContainerSettings): Server | undefined {
  const { image = '', entrypoint, command } = settings;
  const called = findServerProgram([getCommandLine(settings), command?.join(' ') ?? '']);
  if (called || entrypoint || !isServerImage(image)) return called;
  // The official images put the server in front of options and of a configuration file.
  return /^$|^-|\.conf$/.test(command?.[0] ?? '')
    ? SERVERS.find((server) => server.image.test(getImageName(image)))
    : undefined;
}

/** Lists the paths in the container at which the server may keep its files. */
export function listDataFolders(
  { option, variables = [], folders }: Server,
  commandLines: readonly string[],
  { environment = {} }: ContainerSettings,
): readonly string[] {
  const given = option && new RegExp(`\\s${option}[= ]?\\s*["']?(/[^\\s"';]*)`).exec(commandLines.join('\n'))?.[1];
  const folder = given || variables.map((name) => environment[name]).find((value) => value?.startsWith('/'));
  return folder ? [posix.resolve(folder)] : folders;
}
