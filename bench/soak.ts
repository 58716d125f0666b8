// Runs one controller through many commits that each bump an image, with a backup every minute, and samples what it
// accumulates. It ends with a rollback while the registry is down.
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { gzipSync } from 'node:zlib';
import { OWN_ARCHITECTURE } from '../src/adapters/docker/helper/image-archive.ts';
import { packTar } from '../src/adapters/docker/helper/tar-format.ts';
import { until } from '../test/e2e/fleet.ts';
import { findServerProgram, startRegistry } from '../test/servers.ts';
import { BenchFleet, docker } from './fleet.ts';
import { getEnvironment, getProgram } from './program.ts';

const HEAD = 'apiVersion: windlass/v1\n';
const STACK = `wlt-soak-${process.pid}`;
const SAMPLES = 10;
const WAIT_MS = 300_000;
const SETTINGS = `${HEAD}kind: Controller\nreconcile: { settle: 0s, interval: 10s }\nimages: { removePulled: true }\n`;
/**
 * A script that is preloaded into the controller to report its memory. It collects garbage twice, because finalizers
 * run in between and release more.
 */
const PROBE = `process.on('message', () => {
  const rss = process.memoryUsage.rss();
  gc();
  setTimeout(() => { gc(); process.send({ ...process.memoryUsage(), rss }); }, 100);
});`;

export interface SoakRow {
  readonly bench: string;
  readonly sample: Readonly<Record<string, number>>;
  readonly note: string;
}

const toMib = (bytes: number): number => Math.round((10 * bytes) / 2 ** 20) / 10;
const toDigest = (bytes: Buffer): string => `sha256:${createHash('sha256').update(bytes).digest('hex')}`;

const declare = (image: string): Record<string, string> => ({
  [`stacks/${STACK}/compose.yaml`]: `services:
  app: { image: "${image}", network_mode: none, stop_grace_period: 0s, volumes: ["data:/data"] }
volumes: { data: {} }
`,
  [`stacks/${STACK}/stack.yaml`]: `${HEAD}kind: Stack\nbackup: { schedule: "* * * * *", keep: { last: 3 } }\n`,
});

export async function benchSoak(commits: number): Promise<readonly SoakRow[]> {
  const program = getProgram();
  const registry = await startRegistry(findServerProgram('docker-registry').path, []);
  const repository = `127.0.0.1:${registry.port}/soak`;
  const listImages = (): string[] => docker('images', '--quiet', repository).split('\n').filter(Boolean);
  const fleet = new BenchFleet(0);
  writeFileSync(join(fleet.dir, 'windlass.yaml'), SETTINGS);
  writeFileSync(join(fleet.dir, 'probe.cjs'), PROBE);
  const options = { cwd: fleet.dir, env: getEnvironment(fleet) };
  const args = ['--expose-gc', '--require', './probe.cjs', program, 'run'];
  const controller = spawn(process.execPath, args, { ...options, stdio: ['ignore', 'pipe', 'pipe', 'ipc'] });
  const exited = once(controller, 'exit');
  const log = followLog(controller);
  try {
    const publish = await createPublisher(`http://127.0.0.1:${registry.port}/v2/soak`);
    const rows: SoakRow[] = [];
    for (let version = 1; version <= commits; version++) {
      await publish(version);
      const commit = fleet.commit(declare(`${repository}:${version}`));
      await log.waitFor(new RegExp(`Deployed.* ${commit.slice(0, 7)}`));
      if (version % Math.ceil(commits / SAMPLES) !== 0 && version !== commits) continue;
      controller.send('measure');
      const [memory] = (await once(controller, 'message')) as [NodeJS.MemoryUsage];
      const sample = {
        commits: version,
        backups: log.lines.filter((line) => line.includes('BackedUp')).length,
        images: listImages().length,
        descriptors: readdirSync(`/proc/${controller.pid}/fd`).length,
        residentMib: toMib(memory.rss),
        liveHeapMib: toMib(memory.heapUsed),
        reservedHeapMib: toMib(memory.heapTotal),
        buffersMib: toMib(memory.external),
      };
      process.stderr.write(`bench: soak ${JSON.stringify(sample)}\n`);
      rows.push({ bench: 'soak', sample, note: '' });
    }
    // The rollback shows that its image was kept only if the cleanup of old images has run since the last deploy.
    await log.waitFor(/removed the old image/, log.lines.length, 30_000).catch(() => {});
    await registry.stop();
    execFileSync(process.execPath, [program, 'rollback', STACK, '--yes'], { ...options, stdio: ['ignore', 2, 2] });
    const readRunning = (): string => docker('ps', '--filter', `name=${STACK}-app-1`, '--format', '{{.Image}}');
    await until(readRunning, (image) => image === `${repository}:${commits - 1}`);
    return [
      ...rows,
      { bench: 'soak', sample: { images: listImages().length }, note: 'rolled back with the registry down' },
    ];
  } finally {
    controller.kill();
    await exited;
    await registry.stop();
    docker('rm', '--force', `${STACK}-app-1`);
    docker('volume', 'rm', '--force', `${STACK}_data`);
    for (const id of listImages()) docker('image', 'rm', id);
    await fleet.dispose();
  }
}

export function followLog({ stdout, stderr }: ChildProcess) {
  const lines: string[] = [];
  const changes = new EventTarget();
  for (const input of [stdout!, stderr!])
    createInterface({ input }).on('line', (line) => {
      lines.push(line);
      changes.dispatchEvent(new Event('line'));
    });
  async function waitFor(pattern: RegExp, from = lines.length, limitMs = WAIT_MS): Promise<void> {
    const signal = AbortSignal.timeout(limitMs);
    while (!lines.slice(from).some((line) => pattern.test(line)))
      await once(changes, 'line', { signal }).catch(() => {
        throw new Error(`the controller logged no line like ${pattern}:\n${lines.slice(-20).join('\n')}`);
      });
  }
  return { lines, waitFor };
}

/**
 * Uploads images that share BusyBox and have one layer of their own. It bypasses the engine, which must not have them.
 */
async function createPublisher(url: string): Promise<(version: number) => Promise<void>> {
  const send = async (target: string, init: RequestInit): Promise<Headers> => {
    const response = await fetch(target, init);
    const text = await response.text();
    if (!response.ok) throw new Error(`the registry answered ${response.status}: ${text}`);
    return response.headers;
  };
  const upload = async (type: string, bytes: Buffer) => {
    const location = (await send(`${url}/blobs/uploads/`, { method: 'POST' })).get('location');
    await send(`${location}&digest=${toDigest(bytes)}`, { method: 'PUT', body: new Uint8Array(bytes) });
    return { mediaType: `application/vnd.oci.image.${type}`, digest: toDigest(bytes), size: bytes.length };
  };
  const uploadLayer = async (tar: Buffer) => ({
    diffId: toDigest(tar),
    blob: await upload('layer.v1.tar+gzip', gzipSync(tar)),
  });
  const container = docker('create', '--pull=never', 'windlass-test/busybox:1', 'true');
  const files = execFileSync('docker', ['export', container], { maxBuffer: 2 ** 26 });
  docker('rm', container);
  const base = await uploadLayer(files);
  return async (version) => {
    const own = await uploadLayer(packTar([{ path: 'version', kind: 'file', content: Buffer.from(`${version}\n`) }]));
    const image = {
      architecture: OWN_ARCHITECTURE,
      os: 'linux',
      config: { Cmd: ['sh', '-c', 'cat /version >>/data/versions; exec sleep 1d'] },
      rootfs: { type: 'layers', diff_ids: [base.diffId, own.diffId] },
    };
    const config = await upload('config.v1+json', Buffer.from(JSON.stringify(image)));
    const mediaType = 'application/vnd.oci.image.manifest.v1+json';
    const body = JSON.stringify({ schemaVersion: 2, mediaType, config, layers: [base.blob, own.blob] });
    await send(`${url}/manifests/${version}`, { method: 'PUT', headers: { 'content-type': mediaType }, body });
  };
}
