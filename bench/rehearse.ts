// Times `windlass rehearse` on PostgreSQL, against a drill of the same archive plus the real update.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { BenchFleet, docker } from './fleet.ts';
import { runWindlass, timeWindlass } from './program.ts';
import { compareTimes, median, type Row } from './rig.ts';

const RUNS = 3;
const ROWS = 100_000;
const BUDGET = 1.25;
const HEAD = 'apiVersion: windlass/v1\n';

const buildSqlJob = (sql: string): string =>
  `${HEAD}kind: Job\ncontext: exec\nservice: db\ncommand: ${JSON.stringify(['psql', '-v', 'ON_ERROR_STOP=1', '-U', 'app', '-c', sql])}\n`;

/** Each version recreates the server, and its migration rewrites and indexes every row. */
const declare = (name: string, version: number): Record<string, string> => ({
  [`stacks/${name}/compose.yaml`]: `services:
  db:
    image: windlass-test/postgres:15
    environment: { POSTGRES_USER: app, POSTGRES_DB: app, POSTGRES_PASSWORD: bench, VERSION: "${version}" }
    healthcheck: { test: [CMD, pg_isready, -h, 127.0.0.1, -U, app], interval: 500ms, retries: 120 }
    volumes: [data:/var/lib/postgresql/data]
volumes: { data: {} }
`,
  [`stacks/${name}/stack.yaml`]: `${HEAD}kind: Stack\nhooks: { pre_update: [{ job: migrate }], test: [{ job: count }] }\n`,
  [`stacks/${name}/migrate.job.yaml`]: buildSqlJob(
    `alter table account add key${version} text; update account set key${version} = md5(email); create unique index on account (key${version})`,
  ),
  [`stacks/${name}/count.job.yaml`]: buildSqlJob(`select 1 / (count(*) = ${ROWS})::int from account`),
});

export async function benchRehearse(): Promise<readonly Row[]> {
  const fleet = new BenchFleet(1);
  const name = fleet.names[0]!;
  const query = (sql: string): string => docker('exec', `${name}-db-1`, 'psql', '-qtAX', '-U', 'app', '-c', sql);
  try {
    // A settle time would add the same wait to both sides, and so hide a difference.
    writeFileSync(join(fleet.dir, 'windlass.yaml'), `${HEAD}kind: Controller\nreconcile: { settle: 0s }\n`);
    fleet.commit(declare(name, 0));
    runWindlass(fleet, 'apply', '--yes');
    query(`create table account as select id, id || '@example.org' as email from generate_series(1, ${ROWS}) id`);

    const [rehearsals, drills, updates]: [number[], number[], number[]] = [[], [], []];
    for (let version = 1; version <= RUNS; version++) {
      runWindlass(fleet, 'backup', name);
      drills.push(timeWindlass(fleet, 'backups', 'drill', name));
      fleet.commit(declare(name, version));
      rehearsals.push(timeWindlass(fleet, 'rehearse', name));
      updates.push(timeWindlass(fleet, 'apply', '--yes'));
      if (query(`select count(key${version}) from account`) !== String(ROWS))
        throw new Error('the migration did not run');
    }
    const [drillMs, updateMs] = [median(drills), median(updates)];
    return [
      {
        bench: 'rehearse',
        kind: 'command',
        stacks: 1,
        peer: 'backups drill + apply',
        ...compareTimes(median(rehearsals), drillMs + updateMs, BUDGET),
        note: `PostgreSQL with ${ROWS} rows, all of which a migration rewrites and indexes; the drill took ${Math.round(drillMs)} ms and the update ${Math.round(updateMs)} ms; no settle time; medians of ${RUNS}`,
      },
    ];
  } finally {
    await fleet.dispose();
    docker('volume', 'rm', '-f', `${name}_data`);
  }
}
