// Times a harmless update under the settings of `protect`, from `apply` to the start of the new live container, against
// the same rehearsal and backup by hand with one settle time. The timed output of each `apply` goes to standard error.
// `gate-refusal` times an update whose page turns 403, until `apply` ends, against that harmless update.
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { BenchFleet, docker } from './fleet.ts';
import { getEnvironment, getProgram, runWindlass } from './program.ts';
import { compareTimes, measureMs, median, type Row } from './rig.ts';

const RUNS = 3;
const ROWS = 5_000;
const BUDGET = 1.3;
const REFUSAL_BUDGET = 2;
const DEFAULT_SETTLE_MS = 10_000;
const IMAGE = 'windlass-test/busybox:1';

const declare = (name: string, version: number, rule = 'A:*'): Record<string, string> => ({
  [`stacks/${name}/compose.yaml`]: `services:
  db:
    image: windlass-test/postgres:15
    environment: { POSTGRES_PASSWORD: only-for-the-bench }
    volumes: [db:/var/lib/postgresql/data]
  web:
    image: ${IMAGE}
    init: true
    environment: { VERSION: "${version}" }
    command: [sh, -c, "test -e /www/index.html || echo page >/www/index.html; echo '${rule}' >/rules; exec httpd -c /rules -f -p 8080 -h /www"]
    volumes: [uploads:/www]
    depends_on: [db]
volumes: { db: {}, uploads: {} }
`,
});

const dumpDatabase = (project: string): string => docker('exec', `${project}-db-1`, 'pg_dumpall', '-U', 'postgres');

function runSql(project: string, input: string): void {
  execFileSync('docker', ['exec', '-i', `${project}-db-1`, 'psql', '-qU', 'postgres'], { input, stdio: 'pipe' });
}

async function waitForCommand(container: string, ...command: string[]): Promise<void> {
  const untilMs = Date.now() + 60_000;
  while (spawnSync('docker', ['exec', container, ...command]).status !== 0) {
    if (Date.now() > untilMs) throw new Error(`${command[0]} keeps failing in ${container}`);
    await setTimeout(300);
  }
}

async function updateByHand(fleet: BenchFleet, name: string, dump: string): Promise<void> {
  const copy = `${name}-copy`;
  const compose = (...args: string[]): string => docker('compose', '-f', fleet.projectFile(name), '-p', copy, ...args);
  const ask = (): Promise<void> => waitForCommand(`${copy}-web-1`, 'wget', '-qO-', '127.0.0.1:8080');
  try {
    compose('up', '-d', 'db');
    await waitForCommand(`${copy}-db-1`, 'pg_isready', '-h', '127.0.0.1');
    runSql(copy, dump);
    compose('up', '-d');
    await ask();
    compose('up', '-d', '--force-recreate', 'web');
    await ask();
    writeFileSync(join(fleet.dir, 'dump'), dumpDatabase(name));
    writeFileSync(join(fleet.dir, 'tar'), docker('run', '--rm', '-v', `${name}_uploads:/d`, IMAGE, 'tar', 'c', '/d'));
    // This stands for the start of the new live container.
    compose('up', '-d', '--force-recreate', 'web');
  } finally {
    compose('down', '-v', '-t', '0');
  }
}

/** Throws unless `apply` prints `expected`. Returns its exit code. */
async function runApply(fleet: BenchFleet, expected: string): Promise<number> {
  const startedAtMs = Date.now();
  const child = spawn(getProgram(), ['apply', '--yes'], { env: getEnvironment(fleet), cwd: fleet.dir });
  let hasPrinted = false;
  for (const input of [child.stdout, child.stderr])
    createInterface({ input }).on('line', (line) => {
      hasPrinted ||= line.includes(expected);
      process.stderr.write(`${String(Date.now() - startedAtMs).padStart(6)} ms ${line}\n`);
    });
  const [code] = await once(child, 'close');
  if (!hasPrinted) throw new Error(`apply did not print "${expected}"`);
  return code;
}

function timeRefusal(fleet: BenchFleet, name: string, version: number): Promise<number> {
  fleet.commit(declare(name, version, 'D:*'));
  return measureMs(async () => {
    if ((await runApply(fleet, 'failed at ask: web:8080 answered 403')) === 0)
      throw new Error('the update was not held');
  });
}

async function timeUpdate(fleet: BenchFleet, name: string, version: number): Promise<number> {
  fleet.commit(declare(name, version));
  const startedAtMs = Date.now();
  const code = await runApply(fleet, 'rehearsal passed');
  const elapsedMs = Date.parse(docker('inspect', '-f', '{{.State.StartedAt}}', `${name}-web-1`)) - startedAtMs;
  if (code !== 0 || elapsedMs < 0) throw new Error('the update was not rehearsed and deployed');
  return elapsedMs;
}

async function withProtectedStack(measure: (fleet: BenchFleet, name: string) => Promise<Row>): Promise<readonly Row[]> {
  const fleet = new BenchFleet(1, 'wlt-gate');
  const name = fleet.names[0]!;
  try {
    const config = join(fleet.dir, 'windlass.yaml');
    writeFileSync(config, 'apiVersion: windlass/v1\nkind: Controller\n');
    fleet.commit(declare(name, 0));
    runWindlass(fleet, 'apply', '--yes');
    await waitForCommand(`${name}-db-1`, 'pg_isready', '-h', '127.0.0.1');
    runSql(name, `create table orders as select generate_series(1, ${ROWS}) id`);
    const inRepository = { env: getEnvironment(fleet), cwd: fleet.repo, stdio: 'pipe', encoding: 'utf8' } as const;
    execFileSync(getProgram(), ['protect', '--yes', '--config', config], inRepository);
    fleet.commit({});
    runWindlass(fleet, 'apply', '--yes');
    runWindlass(fleet, 'backup', name);
    return [await measure(fleet, name)];
  } finally {
    await fleet.dispose();
    docker('volume', 'rm', '-f', `${name}_db`, `${name}_uploads`);
  }
}

export const benchGate = (): Promise<readonly Row[]> =>
  withProtectedStack(async (fleet, name) => {
    const dump = dumpDatabase(name);
    const [ours, byHand]: [number[], number[]] = [[], []];
    for (let version = 1; version <= RUNS; version++) {
      byHand.push(await measureMs(() => updateByHand(fleet, name, dump)));
      ours.push(await timeUpdate(fleet, name, version));
    }
    return {
      bench: 'gate',
      kind: 'command',
      stacks: 1,
      peer: 'rehearsal and backup by hand + one settle time',
      ...compareTimes(median(ours), median(byHand) + DEFAULT_SETTLE_MS, BUDGET),
      note: `PostgreSQL with ${ROWS} rows and a web server, until the new live container starts; medians of ${RUNS}`,
    };
  });

export const benchGateRefusal = (): Promise<readonly Row[]> =>
  withProtectedStack(async (fleet, name) => {
    const [passes, refusals]: [number[], number[]] = [[], []];
    for (let version = 1; version <= RUNS; version++) {
      passes.push(await timeUpdate(fleet, name, version));
      refusals.push(await timeRefusal(fleet, name, version));
    }
    return {
      bench: 'gate-refusal',
      kind: 'command',
      stacks: 1,
      peer: 'a harmless update, until the new live container starts',
      ...compareTimes(median(refusals), median(passes), REFUSAL_BUDGET),
      note: `a page that turns 403, until apply has refused it; medians of ${RUNS}`,
    };
  });
