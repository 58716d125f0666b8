// Backs up a PostgreSQL and upgrades it from 15 to 18, against the same work by hand. A run at an eighth of the size
// shows whether the memory of Windlass grows with the database.
//
// The downtime runs from the moment when a client loses its connection until the new server accepts connections.
import { execFile, execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ensurePostgresImages, POSTGRES } from '../test/integration/app-images/postgres-images.ts';
import { BenchFleet, docker } from './fleet.ts';
import type { AnyRow } from './format.ts';
import { measureWindlass, runWindlass } from './program.ts';
import { compareTimes, median } from './rig.ts';
import { runInClone, setUpTrust } from './trust.ts';
import { readSizeMib, timeShell } from './volume-data.ts';

const RUNS = 3;
/** With its share of the index, a row takes about 330 bytes. */
const ROWS_PER_MIB = 3_200;
const MEMORY_BUDGET = 1.25;
const PSQL = 'psql -qXtA -U postgres';

const declare = (name: string, major: number, target: string): Record<string, string> => ({
  [`stacks/${name}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\ndatabases: { db: postgres }\n',
  [`stacks/${name}/compose.yaml`]: `services:
  db:
    image: ${POSTGRES}:${major}
    pull_policy: never
    environment: { POSTGRES_PASSWORD: bench }
    volumes: ["data:${target}"]
volumes: { data: {} }
`,
});

const query = (container: string, sql: string): string => docker('exec', container, ...PSQL.split(' '), '-c', sql);

const waitUntilReady = (container: string): string =>
  docker('exec', container, 'timeout', '300', 'sh', '-c', 'until pg_isready -qh 127.0.0.1; do sleep 0.2; done');

class Database {
  readonly #fleet = new BenchFleet(1);
  readonly #name = this.#fleet.names[0]!;
  readonly #server = `${this.#name}-db-1`;
  readonly #dump = `docker exec ${this.#server} pg_dumpall -U postgres`;
  readonly #file = join(this.#fleet.dir, 'dump');
  #rows = 0;

  /** Returns the size that the server reports, in MiB. */
  fill(mib: number): number {
    this.#fleet.commit(declare(this.#name, 15, '/var/lib/postgresql/data'));
    setUpTrust(this.#fleet);
    runWindlass(this.#fleet, 'run', '--once');
    waitUntilReady(this.#server);
    this.#rows = Math.round(mib * ROWS_PER_MIB);
    const table = `CREATE TABLE orders AS SELECT id, md5(id::text) AS customer, repeat(md5((-id)::text), 7) AS note,
      now() AS at FROM generate_series(1, ${this.#rows}) id`;
    // Without VACUUM and CHECKPOINT, the first dump would pay for writing the table's pages again.
    for (const sql of [table, 'ALTER TABLE orders ADD PRIMARY KEY (id)', 'VACUUM ANALYZE', 'CHECKPOINT'])
      query(this.#server, sql);
    return Number(query(this.#server, "SELECT pg_database_size('postgres') >> 20"));
  }

  backUp(): ReturnType<typeof measureWindlass> {
    const startedAt = query(this.#server, 'SELECT pg_postmaster_start_time()');
    const result = measureWindlass(this.#fleet, 'backup', this.#name);
    if (query(this.#server, 'SELECT pg_postmaster_start_time()') !== startedAt)
      throw new Error('the backup stopped the server');
    runWindlass(this.#fleet, 'backups', 'remove', result.output, '--yes');
    return result;
  }

  backUpByHand(): number {
    execFileSync('sync');
    const elapsedMs = timeShell(`${this.#dump} | zstd -q -3 -T1 -o ${this.#file} && sync ${this.#file}`);
    rmSync(this.#file);
    return elapsedMs;
  }

  /** The downtime runs from the moment when a client loses its connection until the new server accepts connections. */
  async upgrade(): Promise<{ readonly downtimeMs: number; readonly peakMib: number }> {
    this.#fleet.commit(declare(this.#name, 18, '/var/lib/postgresql'));
    const client = promisify(execFile)('sh', [
      '-c',
      `docker exec ${this.#server} ${PSQL} -c 'SELECT pg_sleep(1e6)'; date +%s%3N`,
    ]);
    runInClone(
      this.#fleet,
      'request',
      'upgrade',
      this.#name,
      '--safety',
      'none',
      '--reason',
      'bench',
      '--approve',
      '--yes',
    );
    const { peakMib, output } = measureWindlass(this.#fleet, 'run', '--once');
    waitUntilReady(this.#server);
    this.#assertUpgraded(this.#server, output);
    const { stderr: log } = await promisify(execFile)('docker', ['logs', '--timestamps', this.#server]);
    const readyAt = /^(\S+) .*ready to accept connections/m.exec(log)?.[1];
    if (readyAt === undefined) throw new Error(`the new server did not log its start: ${log}`);
    return { downtimeMs: Date.parse(readyAt) - Number((await client).stdout), peakMib };
  }

  /** The new server is ready beforehand, and nothing is counted, analyzed or switched in the measured time. */
  upgradeByHand(): number {
    const peer = docker('run', '-d', '--network', 'none', '-e', 'POSTGRES_PASSWORD=bench', `${POSTGRES}:18`);
    try {
      waitUntilReady(peer);
      execFileSync('sync');
      const elapsedMs = timeShell(`${this.#dump} >${this.#file} && docker exec -i ${peer} ${PSQL} <${this.#file}`);
      this.#assertUpgraded(peer, 'the replay by hand');
      return elapsedMs;
    } finally {
      docker('rm', '-fv', peer);
      rmSync(this.#file, { force: true });
    }
  }

  #assertUpgraded(container: string, detail: string): void {
    const found = query(container, "SELECT current_setting('server_version_num')::int / 10000, count(*) FROM orders");
    if (found !== `18|${this.#rows}`)
      throw new Error(`expected version 18 with ${this.#rows} rows, found ${found}: ${detail}`);
  }

  async dispose(): Promise<void> {
    await this.#fleet.dispose();
    // The upgrade retained the old files in a volume of their own.
    const volumes = docker('volume', 'ls', '-q', '--filter', `label=com.docker.compose.project=${this.#name}`);
    docker('volume', 'rm', '-f', `${this.#name}_data`, ...volumes.split('\n').filter(Boolean));
  }
}

async function withDatabase<Result>(use: (database: Database) => Promise<Result>): Promise<Result> {
  const database = new Database();
  return use(database).finally(() => database.dispose());
}

export async function benchDatabases(): Promise<readonly AnyRow[]> {
  const mib = readSizeMib();
  await ensurePostgresImages();
  const small = await withDatabase(async (database) => ({
    mib: database.fill(mib / 8),
    backup: database.backUp(),
    upgrade: await database.upgrade(),
  }));
  const large = await withDatabase(async (database) => ({
    mib: database.fill(mib),
    backups: Array.from({ length: RUNS }, () => ({ peerMs: database.backUpByHand(), ...database.backUp() })),
    peerMs: database.upgradeByHand(),
    upgrade: await database.upgrade(),
  }));
  const getMedian = (key: 'peerMs' | 'elapsedMs' | 'peakMib'): number => median(large.backups.map((run) => run[key]));
  const shared = { kind: 'command', stacks: 1 } as const;
  const toMemoryRow = (bench: string, command: string, oursMib: number, smallMib: number): AnyRow => ({
    bench,
    ...shared,
    oursMib,
    budgetMib: Math.round(smallMib * MEMORY_BUDGET),
    note: `peak RSS of \`${command}\` for a database of ${large.mib} MiB; ${smallMib} MiB for one of ${small.mib} MiB`,
  });
  return [
    {
      bench: 'database-backup',
      ...shared,
      peer: 'docker exec … pg_dumpall | zstd -3',
      ...compareTimes(getMedian('elapsedMs'), getMedian('peerMs'), 1.3),
      note: `PostgreSQL 15 with ${large.mib} MiB in one indexed table; median of ${RUNS}`,
    },
    {
      bench: 'database-upgrade-downtime',
      ...shared,
      peer: 'pg_dumpall >file; psql <file',
      ...compareTimes(large.upgrade.downtimeMs, large.peerMs, 1.5),
      note: 'the same database to version 18, without a safety archive; one run',
    },
    toMemoryRow('database-backup-memory', 'backup', getMedian('peakMib'), small.backup.peakMib),
    toMemoryRow('database-upgrade-memory', 'run --once', large.upgrade.peakMib, small.upgrade.peakMib),
  ];
}
