// Measures the time and memory of a backup and an unchanged backup, against `docker run … tar | zstd`. The service
// writes nothing, so both read the same bytes. A second benchmark measures the downtime of a service that does write.
//
// The baselines flush their output to disk. The downtime runs from the container's `FinishedAt` to its next
// `StartedAt`.
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { closeSync, constants, mkdirSync, openSync, rmSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { backup } from '../src/operations/backup/backup.ts';
import { OperationContext } from '../src/operations/context.ts';
import { deploy } from '../src/operations/deploy/deploy.ts';
import type { EvaluatedStack } from '../src/operations/resolve/evaluated-stack.ts';
import { BenchFleet, docker } from './fleet.ts';
import { measureWindlass, runWindlass } from './program.ts';
import { compareTimes, median, type Row, round } from './rig.ts';
import { buildFillScript, COMPOSE_FILE, DOCKER_RUN, IMAGE, MIB, readSizeMib, timeShell } from './volume-data.ts';

const RUNS = 3;
const PEER = 'docker run --log-driver none … tar | zstd -3';

async function deployService(fleet: BenchFleet, name: string): Promise<OperationContext> {
  const commit = fleet.commit({ [`stacks/${name}/compose.yaml`]: COMPOSE_FILE });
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

export async function benchBackup(): Promise<readonly Row[]> {
  const mib = readSizeMib();
  const fleet = new BenchFleet(1);
  const name = fleet.names[0]!;
  const [container, volume] = [`${name}-web-1`, `${name}_data`];
  const packed = join(fleet.dir, 'peer.tar.zst');
  try {
    fleet.commit({ [`stacks/${name}/compose.yaml`]: COMPOSE_FILE });
    runWindlass(fleet, 'apply', '--yes', '--settle', '0s');
    docker('exec', container, 'sh', '-c', buildFillScript(mib / 4));
    const runs = Array.from({ length: RUNS }, (_, run) => {
      // Change one file, so that nothing of the run before can be reused.
      docker('exec', container, 'sh', '-c', `echo ${run} >/data/run`);
      execFileSync('sync');
      const peerMs = timeShell(
        `${DOCKER_RUN} -v ${volume}:/data:ro ${IMAGE} tar -C /data -cf - . | zstd -q -3 -T1 -o ${packed} && sync ${packed}`,
      );
      rmSync(packed);
      const first = measureWindlass(fleet, 'backup', name);
      const unchanged = measureWindlass(fleet, 'backup', name);
      // Each payload is about as large as the volume.
      for (const { output: archive } of [first, unchanged]) runWindlass(fleet, 'backups', 'remove', archive, '--yes');
      return { peerMs, first, unchanged };
    });
    const getMedianMs = (which: 'first' | 'unchanged'): number => median(runs.map((run) => run[which].elapsedMs));
    const describe = (which: 'first' | 'unchanged'): string =>
      `includes stopping and starting the service; peak memory ${Math.max(...runs.map((run) => run[which].peakMib))} MiB; median of ${RUNS}`;
    const shared = { kind: 'command', stacks: 1 } as const;
    return [
      {
        bench: 'backup',
        ...shared,
        peer: PEER,
        // At least 0.8 times as fast as the peer.
        ...compareTimes(getMedianMs('first'), median(runs.map(({ peerMs }) => peerMs)), 1 / 0.8),
        note: `${mib} MiB, half of it random; ${describe('first')}`,
      },
      {
        bench: 'backup-unchanged',
        ...shared,
        peer: 'the first backup',
        ...compareTimes(getMedianMs('unchanged'), getMedianMs('first'), 0.25),
        note: `the same data a second time; reads back and checks the stored blob; ${describe('unchanged')}`,
      },
    ];
  } finally {
    await fleet.dispose();
    docker('volume', 'rm', '-f', volume);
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
