// Measures the time and memory of a backup, an unchanged backup and a restore, against `docker run … tar | zstd`.
// The volume has 1 GiB unless WINDLASS_BENCH_BACKUP_MIB is set. The service writes nothing, so both read the same
// bytes. A second benchmark measures the downtime of a service that does write.
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { closeSync, constants, mkdirSync, openSync, writeFileSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { ArchiveCatalog } from '../src/operations/archive/catalog.ts';
import { backup } from '../src/operations/backup/backup.ts';
import { OperationContext } from '../src/operations/context.ts';
import { deploy } from '../src/operations/deploy/deploy.ts';
import type { EvaluatedStack } from '../src/operations/reconcile/evaluated-stack.ts';
import { planRestore } from '../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../src/operations/restore/restore.ts';
import { BenchFleet, docker } from './fleet.ts';
import { median, type Row, round } from './rig.ts';

const RUNS = 3;
const PEER = 'docker run --log-driver none … tar | zstd -3';
const PEER_RESTORE = 'zstd -d | docker run -i … tar -x';
/** With a log driver the engine would also log the whole stream, which is five times slower. */
const DOCKER_RUN = 'docker run --rm --log-driver none --network none';
const MIB = 1024 * 1024;
const IMAGE = 'windlass-test/busybox:1';

function readSizeMib(): number {
  const mib = Number(process.env['WINDLASS_BENCH_BACKUP_MIB'] ?? 1024);
  if (!Number.isInteger(mib) || mib < 8 || mib > 65_536)
    throw new Error('WINDLASS_BENCH_BACKUP_MIB must be an integer from 8 to 65536');
  return mib;
}

/** Returns a script that writes 4 MiB files: half of them random, half highly compressible. */
const buildFillScript = (files: number): string =>
  `i=0; while [ $i -lt ${files / 2} ]; do
     dd if=/dev/urandom of=/data/random-$i bs=1M count=4 2>/dev/null
     yes "line $i of a file that repeats itself" | head -c 4194304 >/data/text-$i
     i=$((i + 1)); done`;

async function deployService(fleet: BenchFleet, name: string): Promise<OperationContext> {
  const commit = fleet.commit({
    [`stacks/${name}/compose.yaml`]: `services:
  web:
    image: ${IMAGE}
    command: sleep 2147483647
    init: true
    network_mode: none
    stop_grace_period: 0s
    volumes: ["data:/data"]
volumes: { data: {} }
`,
  });
  const deps = await fleet.open(0);
  const ctx = new OperationContext(deps);
  await deps.source.fetch();
  const snapshot = await ctx.reader.read(commit);
  const stacks = (await ctx.revisions.evaluate([name], snapshot, await ctx.observer.observe([name]))).filter(
    (stack): stack is EvaluatedStack => stack.kind === 'evaluated',
  );
  const { failures } = await deploy({ ctx, stacks, layers: [[name]], trigger: 'bench' });
  if (failures.size > 0) throw [...failures.values()][0];
  return ctx;
}

const timeShell = (line: string): number => {
  const startedAt = performance.now();
  const { status, stderr } = spawnSync('bash', ['-o', 'pipefail', '-c', line], { encoding: 'utf8' });
  if (status !== 0) throw new Error(`the peer failed: ${stderr}`);
  return performance.now() - startedAt;
};

export async function benchBackup(): Promise<readonly Row[]> {
  const mib = readSizeMib();
  const fleet = new BenchFleet(1);
  const name = fleet.names[0]!;
  const volume = `${name}_data`;
  try {
    const ctx = await deployService(fleet, name);
    const { deps } = ctx;
    docker('exec', `${name}-web-1`, 'sh', '-c', buildFillScript(mib / 4));

    const packed = `${fleet.dir}/peer.tar.zst`;
    const timePeerBackup = (): number =>
      timeShell(
        `${DOCKER_RUN} -v ${volume}:/data:ro ${IMAGE} tar -C /data -cf - . | zstd -q -3 -T1 -f -o ${packed} && sync ${packed}`,
      );
    const timePeerRestore = (run: number): number => {
      const target = `${name}_peer${run}`;
      const elapsedMs = timeShell(
        `zstd -dcq ${packed} | ${DOCKER_RUN} -i -v ${target}:/data ${IMAGE} sh -c 'tar -C /data -xf - && sync'`,
      );
      docker('volume', 'rm', target);
      return elapsedMs;
    };
    const signal = new AbortController().signal;
    let peakRss = 0;
    let transports = '';
    let newest = '';
    const timeRestore = async (): Promise<number> => {
      const startedAt = performance.now();
      const result = await planRestore(ctx, { stack: name, archive: newest, safety: 'none' }, signal);
      if (result.kind === 'wait') throw new Error(result.why);
      const rejectBackup = (): Promise<string> => Promise.reject(new Error('unexpected safety backup'));
      await restore(ctx, result.plan, { signal, backup: rejectBackup });
      return performance.now() - startedAt;
    };
    const timeBackup = async (): Promise<number> => {
      const watch = new AbortController();
      const watching = (async () => {
        while (!watch.signal.aborted) {
          peakRss = Math.max(peakRss, process.memoryUsage.rss());
          await sleep(50);
        }
      })();
      const startedAt = performance.now();
      const { archive } = await backup(ctx, name, { signal });
      const elapsedMs = performance.now() - startedAt;
      newest = archive;
      const { manifest } = await new ArchiveCatalog(deps).show(archive).then(({ read }) => read);
      if ('payloads' in manifest) transports = manifest.payloads.map((payload) => payload.way).join(', ');
      watch.abort();
      await watching;
      return elapsedMs;
    };

    const first: number[] = [];
    const peers: number[] = [];
    const unchanged: number[] = [];
    const restores: number[] = [];
    const peerRestores: number[] = [];
    const idleRss = process.memoryUsage.rss();
    for (let run = 0; run < RUNS; run++) {
      // Change one file, so that the payload is not deduplicated.
      docker('exec', `${name}-web-1`, 'sh', '-c', `echo ${run} >/data/run`);
      peers.push(timePeerBackup());
      first.push(await timeBackup());
      unchanged.push(await timeBackup());
      // Each payload is about as large as the volume.
      for (const { id } of await deps.archives!.store.list())
        if (run < RUNS - 1 || id !== newest) await deps.archives!.store.remove(id);
      await deps.archives!.store.collect();
    }
    for (let run = 0; run < RUNS; run++) {
      peerRestores.push(timePeerRestore(run));
      restores.push(await timeRestore());
    }
    const note = `${mib} MiB, half of it random, read by ${transports}; RSS ${Math.round(idleRss / MIB)} MiB, peak ${Math.round(peakRss / MIB)} MiB; includes stopping and starting the service; median of ${RUNS}`;
    const peerMs = round(median(peers));
    return [
      {
        bench: 'backup',
        kind: 'in-process',
        stacks: 1,
        oursMs: round(median(first)),
        peer: PEER,
        peerMs,
        ratio: round(median(peers) / median(first)),
        // At least 0.8 times as fast as the peer.
        budgetMs: round(median(peers) / 0.8),
        note,
      },
      {
        bench: 'backup-unchanged',
        kind: 'in-process',
        stacks: 1,
        oursMs: round(median(unchanged)),
        peer: PEER,
        peerMs,
        ratio: round(median(peers) / median(unchanged)),
        budgetMs: null,
        note: 'the same data a second time: read and packed again, stored once',
      },
      {
        bench: 'restore',
        kind: 'in-process',
        stacks: 1,
        oursMs: round(median(restores)),
        peer: PEER_RESTORE,
        peerMs: round(median(peerRestores)),
        ratio: round(median(peerRestores) / median(restores)),
        budgetMs: null,
        note: 'plan, extract to a new volume, verify, switch and wait until ready; no safety archive',
      },
    ];
  } finally {
    await fleet.dispose();
    // Each restore retained the previous contents in a volume of its own.
    const volumes = docker('volume', 'ls', '-q', '--filter', `label=com.docker.compose.project=${name}`);
    for (const retained of volumes.split('\n').filter(Boolean)) docker('volume', 'rm', '-f', retained);
  }
}

const PAGE_BYTES = 16 * 1024;

interface Layout {
  readonly name: string;
  readonly description: string;
  /** Writes the data, and returns a function that rewrites the page with the given number. */
  fill(root: string, pages: number): (page: number) => void;
}

/** Half of each page is random, so the data compresses to about half its size. */
const createPage = (): Buffer => Buffer.concat([randomBytes(PAGE_BYTES / 2), Buffer.alloc(PAGE_BYTES / 2, 'text ')]);

const LAYOUTS: readonly Layout[] = [
  {
    name: 'one-file',
    description: 'one file of 16 KiB pages',
    fill(root, pages) {
      const writePage = (page: number): void => {
        const file = openSync(`${root}/database`, constants.O_WRONLY | constants.O_CREAT);
        writeSync(file, createPage(), 0, PAGE_BYTES, page * PAGE_BYTES);
        closeSync(file);
      };
      for (let page = 0; page < pages; page++) writePage(page);
      return writePage;
    },
  },
  {
    name: 'many-files',
    description: 'files of 64 KiB, 256 to a folder',
    fill(root, pages) {
      const writeFile = (page: number): void => {
        const folder = `${root}/${page >> 10}`;
        mkdirSync(folder, { recursive: true });
        writeFileSync(`${folder}/${page >> 2}`, Buffer.concat(Array.from({ length: 4 }, createPage)));
      };
      for (let page = 0; page < pages; page += 4) writeFile(page);
      // Every fourth call rewrites a file of four pages.
      let calls = 0;
      return (page) => void (calls++ % 4 === 0 && writeFile(page));
    },
  },
];

/**
 * The downtime runs from the container's exit to its next start, as the engine records them. 1 % of the data changes
 * right before the stop, which is after the advance copy, so that none of the changes is part of that copy.
 */
async function measureDowntime(layout: Layout, mib: number): Promise<Row> {
  const fleet = new BenchFleet(1);
  const name = fleet.names[0]!;
  const [container, volume] = [`${name}-web-1`, `${name}_data`];
  try {
    const { deps } = await deployService(fleet, name);
    const pages = (mib * MIB) / PAGE_BYTES;
    const writePage = layout.fill(docker('volume', 'inspect', '-f', '{{.Mountpoint}}', volume), pages);
    const change = (): void => {
      for (let page = 0; page < pages; page += 100) writePage(page);
    };
    const readDowntimeMs = (): number => {
      const times = docker('inspect', '-f', '{{.State.FinishedAt}} {{.State.StartedAt}}', container).split(' ');
      return Date.parse(times[1]!) - Date.parse(times[0]!);
    };
    const stop: typeof deps.engine.stop = (id, signal) => {
      change();
      return deps.engine.stop(id, signal);
    };
    const ctx = new OperationContext({ ...deps, engine: { ...deps.engine, stop } });
    const packed = `${fleet.dir}/peer.tar.zst`;
    const [ours, peers, totals]: [number[], number[], number[]] = [[], [], []];
    for (let run = 0; run < RUNS; run++) {
      change();
      timeShell(
        `docker stop ${container} && ${DOCKER_RUN} -v ${volume}:/data:ro ${IMAGE} tar -C /data -cf - . | zstd -q -3 -T1 -f -o ${packed} && docker start ${container}`,
      );
      peers.push(readDowntimeMs());
      const startedAt = performance.now();
      const { archive } = await backup(ctx, name, { signal: new AbortController().signal });
      totals.push(performance.now() - startedAt);
      ours.push(readDowntimeMs());
      await deps.archives!.store.remove(archive);
      await deps.archives!.store.collect();
    }
    timeShell(
      `docker stop ${container} && ${DOCKER_RUN} -v ${volume}:/data:ro ${IMAGE} tar -C /data -cf - . >${packed} && docker start ${container}`,
    );
    const uncompressedMs = readDowntimeMs();
    return {
      bench: `backup-downtime-${layout.name}`,
      kind: 'in-process',
      stacks: 1,
      oursMs: median(ours),
      peer: `docker stop; ${PEER}; docker start`,
      peerMs: median(peers),
      ratio: round(median(peers) / median(ours)),
      budgetMs: round(median(peers) / 4),
      note: `${mib} MiB in ${layout.description}, 1 % changed; the whole backup takes ${Math.round(median(totals))} ms; median of ${RUNS}; the peer without zstd, once: ${uncompressedMs} ms`,
    };
  } finally {
    await fleet.dispose();
    docker('volume', 'rm', '-f', volume);
  }
}

export async function benchBackupDowntime(): Promise<readonly Row[]> {
  const rows: Row[] = [];
  for (const layout of LAYOUTS) rows.push(await measureDowntime(layout, readSizeMib()));
  return rows;
}
