// Counts what routine work costs at an encrypted S3 or SFTP store. None of it may grow with the number of files or archives.
//
// The store is a replica, except for the drill. The downloads are for 10,000 files of 200 bytes. Most of the 300
// archives are made with restic alone. Each has its own packs and index, and all have the same project files. The
// archives for the prunes are written straight to the replica and share their data, so a prune starts with a cold
// cache, and removes manifests and snapshots but no packs.
//
// The idle day has 300 archives, a kit and a store check without sampling. It runs the controller's schedules
// in-process, under a clock that jumps from one poll to the next. The count leaves out SSH's keepalives, and the few
// reconnections after hours without work.
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Replication } from '../../src/controller/schedules/replication.ts';
import { SelfBackupSchedule } from '../../src/controller/schedules/self-backup.ts';
import { StoreChecks } from '../../src/controller/schedules/store-checks.ts';
import { createFreeingWork } from '../../src/controller/schedules/unfreed-space.ts';
import type { ControllerScope } from '../../src/controller/scope.ts';
import { StatusPublisher } from '../../src/controller/status-publisher.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { REMOTE_CHECK_MS } from '../../src/operations/self-backup/self-backup.ts';
import { measureFolder } from '../restic-replica.ts';
import { measureMs } from '../rig.ts';
import { addChangedArchives, addEqualCopies } from './add-archives.ts';
import type { ServerKind } from './counted-servers.ts';
import { Installation, REPLICA, type Role, STACK } from './installation.ts';

export interface TrafficRow {
  readonly bench: string;
  readonly value: number;
  readonly unit: string;
  readonly budget: number;
  readonly note: string;
}

const [FOLDERS, FILES_PER_FOLDER, FILE_BYTES] = [100, 100, 200];

export async function benchTraffic(): Promise<readonly TrafficRow[]> {
  const rows: TrafficRow[] = [];
  for (const measure of [timePrunes, countAllDownloads, countRequests])
    for (const kind of ['s3', 'sftp'] as const)
      for (const row of [await measure(kind)].flat()) {
        process.stderr.write(`bench: ${row.bench}: ${row.value} ${row.unit}; ${row.note}\n`);
        rows.push(row);
      }
  return rows;
}

/** A drill reads the main store, whereas a recovery reads a replica. */
async function countAllDownloads(kind: ServerKind): Promise<readonly TrafficRow[]> {
  return [...(await countDownloads(kind, 'replica')), ...(await countDownloads(kind, 'main'))];
}

export function countDownloads(kind: ServerKind, role: Role): Promise<readonly TrafficRow[]> {
  return Installation.use(kind, role, async (host) => {
    writeSmallFiles(host.volume);
    await host.backUp();
    const storedBytes = measureFolder(host.server.folder);
    const count = async (name: string, work: () => Promise<unknown>): Promise<TrafficRow> => {
      const { requests, downloadedBytes } = await host.count(work);
      const note = `${downloadedBytes} bytes in ${requests} requests; ${storedBytes} bytes are stored`;
      return {
        bench: `traffic-${kind}-${name}`,
        value: Math.round((100 * downloadedBytes) / storedBytes),
        unit: '%',
        budget: 250,
        note,
      };
    };
    if (role === 'main') return [await count('drill', () => host.run('backups', 'drill', STACK))];
    const verify = await count('verify', () => host.run('backups', 'verify', STACK, '--full', '--store', REPLICA));
    await host.run('recovery-kit', host.people.file('kit.age'));
    host.lose();
    return [verify, await count('recovery', () => recover(host))];
  });
}

function writeSmallFiles(root: string): void {
  for (let folder = 0; folder < FOLDERS; folder++) {
    mkdirSync(join(root, String(folder)));
    for (let file = 0; file < FILES_PER_FOLDER; file++)
      writeFileSync(join(root, `${folder}/${file}`), randomBytes(FILE_BYTES));
  }
}

async function recover(host: Installation): Promise<void> {
  const report = await host.runInClone('bootstrap', host.people.file('kit.age'));
  const request = /^ {2}windlass (request recover .*)$/m.exec(report)?.[1];
  if (request === undefined) throw new Error(`the bootstrap proposed no request: ${report}`);
  const words = request.match(/'[^']*'|"[^"]*"|\S+/g)!.map((word) => word.replace(/^['"]|['"]$/g, ''));
  await host.runInClone(...words, '--yes');
  const log = await host.run('run', '--once');
  if (measureFolder(host.volume) !== FOLDERS * FILES_PER_FOLDER * FILE_BYTES)
    throw new Error(`the recovery failed: ${log}`);
}

export function countRequests(kind: ServerKind): Promise<readonly TrafficRow[]> {
  return Installation.use(kind, 'replica', async (host) => {
    const countBackup = async (): Promise<number> => {
      writeFileSync(join(host.volume, 'file'), randomBytes(FILE_BYTES));
      return (await host.count(() => host.backUp())).requests;
    };
    for (let archives = 0; archives < 3; archives++) await countBackup();
    const few = await countBackup();
    await host.withDependencies(({ archives }) => addChangedArchives(archives!, 295, host.people.file('scratch')));
    const backlog = await countBackup();
    const many = await countBackup();
    const note = `${many} requests with 300 archives, ${few} with 3, and ${backlog} to catch up on the others`;
    return [
      { bench: `traffic-${kind}-backup`, value: Math.round((100 * many) / few), unit: '%', budget: 120, note },
      {
        bench: `traffic-${kind}-idle`,
        value: await countIdleDay(host),
        unit: 'requests',
        budget: 2_000,
        note: 'one day',
      },
    ];
  });
}

/** Runs the controller's work on its stores under a clock that skips the waits. */
async function countIdleDay(host: Installation): Promise<number> {
  await host.run('recovery-kit', host.people.file('kit.age'));
  return await host.withDependencies(async (real) => {
    // The main store is a local folder that does not change, and listing it at every step would take minutes.
    const entries = await real.archives!.store.list();
    real.archives!.store.list = async () => entries;
    let nowMs = Date.now();
    const deps = { ...real, clock: { ...real.clock, nowMs: () => nowMs } };
    const { signal } = new AbortController();
    const problems: string[] = [];
    const log = (entry: unknown): void => void problems.push(JSON.stringify(entry));
    const ctx = new OperationContext(deps);
    const scope = {
      ctx,
      deps,
      stop: signal,
      abort: signal,
      reporter: { log, logEvent: log },
    } as unknown as ControllerScope;
    const revision = { snapshot: await ctx.reader.read(await real.source.fetch()) };
    const kinds = [
      new StoreChecks(scope),
      createFreeingWork(scope),
      new Replication({ deps, emit: log, log, reportFailure: () => {}, signal, revision }),
      new SelfBackupSchedule(scope, null),
    ];
    const publisher = new StatusPublisher(scope);
    const idle = async (durationMs: number, stepMs: number): Promise<void> => {
      for (const endMs = nowMs + durationMs; nowMs < endMs;) {
        nowMs += stepMs;
        if (nowMs % 300_000 < stepMs) await publisher.runDue();
        for (const work of kinds) for (const due of await work.listDue()) await due.run();
      }
    };
    await idle(600_000, REMOTE_CHECK_MS);
    const { requests } = await host.count(() => idle(86_400_000, REMOTE_CHECK_MS));
    // The clock may jump from one poll to the next only if the controller sends nothing in between.
    const between = await host.count(() => idle(REMOTE_CHECK_MS - 10_000, 10_000));
    if (between.requests > 0) throw new Error(`the controller sent ${between.requests} requests between two polls`);
    if (problems.length > 0) throw new Error(`the controller was not idle: ${problems[0]}`);
    return requests;
  });
}

export function timePrunes(kind: ServerKind): Promise<TrafficRow> {
  const measure = async (host: Installation): Promise<TrafficRow> => {
    writeFileSync(join(host.volume, 'file'), randomBytes(FILE_BYTES));
    await host.backUp();
    const [few, many] = [await timePrune(host, 200), await timePrune(host, 2_000)];
    const note = `${many.ms} ms and ${many.requests} requests for 2,000 archives, ${few.ms} ms and ${few.requests} for 200`;
    return {
      bench: `traffic-${kind}-prune`,
      value: Math.round((10 * many.ms) / few.ms) / 10,
      unit: 'times',
      budget: 12,
      note,
    };
  };
  return Installation.use(kind, 'replica', measure, 1);
}

async function timePrune(
  host: Installation,
  count: number,
): Promise<{ readonly ms: number; readonly requests: number }> {
  await host.withDependencies(({ archives }) => addEqualCopies(archives!, count, host.server.folder));
  let ms = 0;
  const { requests } = await host.count(async () => {
    ms = Math.round(await measureMs(() => host.run('backups', 'prune', STACK, '--store', REPLICA, '--yes')));
  });
  const left = await host.withDependencies(({ archives }) => archives!.replicas![0]!.store.list());
  if (left.length !== 1) throw new Error(`the prune left ${left.length} archives`);
  return { ms, requests };
}
