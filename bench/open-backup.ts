// Times `backups open` on a backup of 200 bytes under the settings of `protect`, until the copy has served its file,
// against unpacking a tar and starting a copy by hand.
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { BenchFleet, docker } from './fleet.ts';
import { getEnvironment, getProgram, runWindlass } from './program.ts';
import { compareTimes, measureMs, median, type Row } from './rig.ts';

const RUNS = 3;
const BUDGET_MS = 4_000;
const IMAGE = 'windlass-test/busybox:1';
const CONTENT = 'x'.repeat(200);

const COMPOSE_FILE = `services:
  web:
    image: ${IMAGE}
    init: true
    command: httpd -f -p 8080 -h /www
    volumes: [uploads:/www]
volumes: { uploads: {} }
`;

function assertContent(content: string): void {
  if (content !== CONTENT) throw new Error('the copy did not serve the archived file');
}

async function timeByHand(fleet: BenchFleet, name: string, tar: Buffer): Promise<number> {
  const copy = `${name}-copy`;
  const compose = (...args: string[]): string => docker('compose', '-f', fleet.projectFile(name), '-p', copy, ...args);
  try {
    return await measureMs(() => {
      execFileSync('docker', ['run', '--rm', '-i', '-v', `${copy}_uploads:/www`, IMAGE, 'tar', 'x'], { input: tar });
      compose('up', '-d');
      const request = ['exec', `${copy}-web-1`, 'wget', '-qO-', '127.0.0.1:8080/file'];
      assertContent(spawnSync('docker', request, { encoding: 'utf8' }).stdout);
    });
  } finally {
    compose('down', '-v', '-t', '0');
  }
}

async function timeOpen(fleet: BenchFleet, name: string): Promise<number> {
  const args = ['backups', 'open', name, '--port', 'web:8080'];
  const program = getProgram();
  const startedAt = performance.now();
  const child = spawn(program, args, { env: getEnvironment(fleet), cwd: fleet.dir, stdio: ['ignore', 'pipe', 2] });
  const closed = once(child, 'close');
  try {
    for await (const line of createInterface({ input: child.stdout! })) {
      const [address] = /127\.0\.0\.1:\d+/.exec(line) ?? [];
      if (!address) continue;
      assertContent(await (await fetch(`http://${address}/file`)).text());
      return performance.now() - startedAt;
    }
    throw new Error('the backup was not opened');
  } finally {
    child.kill('SIGINT');
    child.stdout!.resume();
    await closed;
  }
}

export async function benchOpenBackup(): Promise<readonly Row[]> {
  const fleet = new BenchFleet(1, 'wlt-open');
  const name = fleet.names[0]!;
  try {
    const config = join(fleet.dir, 'windlass.yaml');
    writeFileSync(config, 'apiVersion: windlass/v1\nkind: Controller\n');
    fleet.commit({ [`stacks/${name}/compose.yaml`]: COMPOSE_FILE });
    runWindlass(fleet, 'apply', '--yes');
    execFileSync('docker', ['exec', '-i', `${name}-web-1`, 'sh', '-c', 'cat >/www/file'], { input: CONTENT });
    const inRepository = { env: getEnvironment(fleet), cwd: fleet.repo, stdio: 'pipe' } as const;
    execFileSync(getProgram(), ['protect', '--yes', '--config', config], inRepository);
    fleet.commit({});
    runWindlass(fleet, 'apply', '--yes');
    runWindlass(fleet, 'backup', name);
    const tar = execFileSync('docker', ['exec', `${name}-web-1`, 'tar', 'c', '-C', '/', 'www']);
    const [ours, byHand]: [number[], number[]] = [[], []];
    for (let run = 1; run <= RUNS; run++) {
      byHand.push(await timeByHand(fleet, name, tar));
      ours.push(await timeOpen(fleet, name));
    }
    return [
      {
        bench: 'open-backup',
        kind: 'command',
        stacks: 1,
        peer: 'tar x + docker compose up + wget',
        ...compareTimes(median(ours), median(byHand), null),
        budgetMs: BUDGET_MS,
        note: `a backup of ${CONTENT.length} bytes in restic, until the copy has served them; medians of ${RUNS}`,
      },
    ];
  } finally {
    await fleet.dispose();
    docker('volume', 'rm', '-f', `${name}_uploads`);
  }
}
