// Backs up and restores a PostgreSQL that is not dumped.
import { type DataStore, POSTGRES_TAG, testDataStores } from './data-stores.ts';

const psql = (statement: string): string => `PGPASSWORD=secret psql -qtAX -h server -U postgres -c "${statement}"`;
const declarePostgres = (table: string): DataStore => ({
  image: POSTGRES_TAG,
  service: { environment: { POSTGRES_PASSWORD: 'secret', PGDATA: '/data/cluster' } },
  put: psql(`create ${table} if not exists entries (key text); insert into entries values ('$key')`),
  list: psql('select key from entries'),
});

testDataStores({
  postgres: declarePostgres('table'),
  'postgres-unlogged': { ...declarePostgres('unlogged table'), reason: 'unlogged tables' },
});
