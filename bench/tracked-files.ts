// Times `windlass backup` of a stack that mounts 20,000 files from git, against tar on the host and in a container.
//
// The files are stored twice: as the project's files, and as the mounted folder, to which a job or the host may have
// written. The folder is scanned before and after its read. The floor does that with git, find, tar, zstd and openssl.
// It leaves out the start of Windlass and its work on the stack, which the row with one file shows.
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { BenchFleet, docker } from './fleet.ts';
import { getEnvironment, getProgram, runWindlass } from './program.ts';
import { compareTimes, median, type Row } from './rig.ts';
import { DOCKER_RUN, IMAGE } from './volume-data.ts';

const FILES = 20_000;
const RUNS = 3;
const BUDGET = 2.5;

const COMPOSE_FILE = `services:
  web:
    image: ${IMAGE}
    command: sleep 2147483647
    init: true
    network_mode: none
    stop_grace_period: 0s
    volumes: ["./site:/site:ro"]
`;

interface Timing {
  readonly wallMs: number;
  /** Of the command and its child processes, and so without what runs in the engine or a container. */
  readonly cpuMs: number;
}

function timeCommand(fleet: BenchFleet, line: string): Timing {
  // No measurement must pay for the writes or deletions of the one before.
  execFileSync('sync');
  const { status, stderr } = spawnSync('bash', ['-o', 'pipefail', '-c', `time { ${line}; }`], {
    cwd: fleet.dir,
    env: { ...getEnvironment(fleet), PROGRAM: getProgram(), TIMEFORMAT: '%3R %3U %3S', LC_ALL: 'C' },
    encoding: 'utf8',
  });
  if (status !== 0) throw new Error(`${line} failed: ${stderr}`);
  const [wall, user, system] = stderr.trim().split('\n').at(-1)!.split(' ').map(Number);
  return { wallMs: 1000 * wall!, cpuMs: 1000 * (user! + system!) };
}

/** Each page has 2 KiB and compresses to about half of that. The files go straight into git, without a checkout. */
function commitSite(fleet: BenchFleet, folder: string): void {
  const files = Array.from({ length: FILES }, (_, index) => {
    const text = createHash('shake256', { outputLength: 1024 }).update(String(index)).digest('hex');
    return `M 100644 inline ${folder}/${Math.floor(index / 100)}/page-${index}.html\ndata ${text.length}\n${text}\n`;
  });
  const header = 'commit refs/heads/main\ncommitter b <b@localhost> now\ndata 4\nsite\nfrom refs/heads/main^0\n';
  execFileSync('git', ['-C', fleet.repo, 'fast-import', '--quiet', '--date-format=now'], {
    input: header + files.join(''),
  });
}

const summarize = (timings: readonly Timing[]): Timing => ({
  wallMs: median(timings.map(({ wallMs }) => wallMs)),
  cpuMs: median(timings.map(({ cpuMs }) => cpuMs)),
});

export async function benchTrackedFiles(): Promise<readonly Row[]> {
  const fleet = new BenchFleet(1);
  const name = fleet.names[0]!;
  const site = join(fleet.dir, 'state/stacks', name, 'tree/stacks', name, 'site');
  const timeBackup = (): Timing => timeCommand(fleet, `"$PROGRAM" backup ${name}`);
  const timeFirstBackup = (): Timing => {
    const store = join(fleet.dir, 'state/archives');
    for (const folder of readdirSync(store)) rmSync(join(store, folder), { recursive: true });
    runWindlass(fleet, 'backups', 'accept');
    return timeBackup();
  };
  try {
    fleet.commit({ [`stacks/${name}/compose.yaml`]: COMPOSE_FILE, [`stacks/${name}/site/index.html`]: 'home' });
    runWindlass(fleet, 'apply', '--yes');
    timeBackup();
    const floor = summarize(Array.from({ length: RUNS }, timeFirstBackup));

    commitSite(fleet, `stacks/${name}/site`);
    runWindlass(fleet, 'apply', '--yes');
    if (docker('exec', `${name}-web-1`, 'sh', '-c', 'find /site -type f | wc -l') !== String(FILES + 1))
      throw new Error('the site was not deployed');
    const scan = `find ${site} -printf '%p %s %C@ %i\\n' | openssl dgst -sha256`;
    const bothCopies = `set -e; git -C ${fleet.repo} archive main | tee peer.git.tar | openssl dgst -sha256 &
      ${scan}; tar -C ${site} --sort=name -cf - . | zstd -q -3 -T1 | tee peer.zst | openssl dgst -sha256
      ${scan}; wait $!; sync peer.zst peer.git.tar`;
    const runs = Array.from({ length: RUNS }, () => ({
      onHost: timeCommand(fleet, `tar -C ${site} -cf peer.tar . && sync peer.tar`),
      inContainer: timeCommand(
        fleet,
        `${DOCKER_RUN} -v ${site}:/data:ro ${IMAGE} tar -C /data -cf - . | zstd -q -3 -T1 -f -o peer.zst && sync peer.zst`,
      ),
      bothCopies: timeCommand(fleet, bothCopies),
      first: timeFirstBackup(),
      unchanged: timeBackup(),
    }));
    const get = (key: keyof (typeof runs)[number]): Timing => summarize(runs.map((run) => run[key]));
    const compare = (bench: string, ours: Timing, peer: string, theirs: Timing, note: string): Row => ({
      bench,
      kind: 'command',
      stacks: 1,
      peer,
      ...compareTimes(ours.wallMs, theirs.wallMs, BUDGET),
      note: `${note}; CPU ${Math.round(ours.cpuMs)} ms against ${Math.round(theirs.cpuMs)} ms`,
    });
    const inContainer = 'docker run … tar | zstd -3 && sync';
    const method = `${FILES} mounted files of 2 KiB, into an empty store; median of ${RUNS}; the peer's CPU time lacks the container's`;
    return [
      compare('tracked-files', get('first'), inContainer, get('inContainer'), method),
      compare('tracked-files-beside-host-tar', get('first'), 'tar -cf && sync', get('onHost'), 'the same runs'),
      {
        ...compare(
          'tracked-files-beside-same-copies',
          get('first'),
          'git archive, find, tar, zstd and openssl',
          get('bothCopies'),
          'the same runs, beside native programs that store both copies and scan the folder twice',
        ),
        budgetMs: null,
      },
      compare('tracked-files-unchanged', get('unchanged'), inContainer, get('inContainer'), 'the next backup'),
      {
        ...compare('tracked-files-floor', floor, 'tar -cf && sync', get('onHost'), 'ours with one file'),
        budgetMs: null,
      },
    ];
  } finally {
    await fleet.dispose();
  }
}
