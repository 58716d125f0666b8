// Pins what each question about database products answers for an image. The questions differ on purpose.
import { expect, it } from 'vitest';
import {
  guessClientKind,
  isCacheOrIndex,
  mayBeDatabase,
  mayStoreForOthers,
} from '../../../src/core/databases/products.ts';
import { listDatabaseServers } from '../../../src/core/databases/servers.ts';
import { classifyPlace } from '../../../src/core/protect/classify.ts';
import { guessDatabase } from '../../../src/core/protect/guess-database.ts';
import { desired, service } from '../diff/builders.ts';

/** Lists the questions that the image alone answers with yes. The service's name and mount suggest nothing. */
function listAnswers(image: string): string {
  const app = service({ name: 'app', image });
  const client = guessClientKind(image);
  const dump = guessDatabase('app', { image }, ['/data']);
  const uses = [{ service: 'app', image, target: '/data', isWritable: true }];
  return [
    listDatabaseServers(desired([app]), undefined).length > 0 && 'certain',
    client && `client:${client}`,
    dump && `dump:${dump.kind}`,
    dump?.upgrade && `upgrade:${dump.upgrade}`,
    classifyPlace({ name: 'data', uses }) === 'database' && 'storage',
    isCacheOrIndex(image) && 'cache',
    mayStoreForOthers(app) && 'shared',
    mayBeDatabase(app) && 'copied',
  ]
    .filter(Boolean)
    .join(' ');
}

it.each([
  ['postgres:17', 'certain client:postgres dump:postgres storage shared copied'],
  ['docker.io/library/postgres:16-alpine@sha256:0db1', 'certain client:postgres dump:postgres storage shared copied'],
  ['postgis/postgis:17-3.5', 'certain client:postgres dump:postgres storage shared copied'],
  ['pgvector/pgvector:pg17', 'certain client:postgres dump:postgres storage shared copied'],
  ['tensorchord/pgvecto-rs:pg14-v0.2.0', 'certain client:postgres dump:postgres storage shared'],
  [
    'pgautoupgrade/pgautoupgrade:17-alpine',
    'certain client:postgres dump:postgres upgrade:image storage shared copied',
  ],
  ['bitnami/postgresql:17', 'certain client:postgres storage shared copied'],
  ['supabase/postgres:15', 'certain client:postgres storage shared copied'],
  ['timescale/timescaledb:latest-pg17', 'certain client:postgres storage shared copied'],
  ['timescale/timescaledb-ha:pg17', 'certain client:postgres storage shared copied'],
  ['mariadb:11', 'certain client:mariadb dump:mariadb storage shared copied'],
  ['bitnami/mariadb:11', 'certain client:mariadb storage shared copied'],
  ['jc21/mariadb-aria', 'certain client:mariadb storage shared copied'],
  ['mysql:8.4', 'certain client:mysql dump:mysql storage shared copied'],
  ['mysql/mysql-server:8.0', 'certain client:mysql storage shared copied'],
  ['percona:8', 'certain client:mysql storage'],
  ['percona/percona-server:8.0', 'certain client:mysql storage'],
  ['percona/percona-server-mongodb:7', 'storage shared copied'],
  ['mongo:8', 'certain storage shared copied'],
  ['bitnami/mongodb:8', 'certain storage shared copied'],
  ['mongodb/mongodb-community-server:8', 'certain storage shared copied'],
  ['mongodb/mongodb-enterprise-server:8', 'certain storage shared copied'],
  ['influxdb:2', 'certain storage shared copied'],
  ['couchdb:3', 'certain storage shared copied'],
  ['clickhouse/clickhouse-server:25', 'certain storage shared'],
  ['cassandra:5', 'certain storage'],
  ['neo4j:5', 'certain storage'],
  ['mcr.microsoft.com/mssql/server:2022-latest', 'certain shared copied'],
  ['example/mssql-server', 'certain storage shared copied'],
  ['redis:7', 'certain storage cache shared copied'],
  ['redis/redis-stack-server', 'certain storage cache shared copied'],
  ['valkey/valkey:8', 'certain storage cache shared copied'],
  ['eqalpha/keydb', 'certain storage cache shared copied'],
  ['elasticsearch:8', 'certain storage cache shared'],
  ['opensearchproject/opensearch:2', 'certain storage cache shared'],
  ['dragonflydb/dragonfly', 'certain cache shared copied'],
  ['cockroachdb/cockroach', 'certain shared copied'],
  ['getmeili/meilisearch:v1', 'storage cache'],
  ['manticoresearch/manticore', ''],
  ['zinclabs/zincsearch', 'cache'],
  ['minio/minio', 'shared'],
  ['nocodb/nocodb', 'shared copied'],
  ['dpage/pgadmin4', 'shared'],
  ['pgbouncer', 'shared copied'],
  ['mongo-express', 'storage shared copied'],
  ['redis/redisinsight', 'cache shared copied'],
  ['prometheuscommunity/postgres-exporter', 'storage shared copied'],
  ['opensearchproject/opensearch-dashboards', 'storage cache shared'],
  ['localhost:5000/postgres', 'certain client:postgres dump:postgres storage shared copied'],
  ['localhost:5000/shop:postgres', 'shared copied'],
  ['nginx:1.27', ''],
  ['nginx@sha256:0db1', ''],
])('takes %s for: %s', (image, answers) => expect(listAnswers(image)).toBe(answers));
