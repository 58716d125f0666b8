// Times `windlass run --once` as it carries out a signed restore request, against `zstd -d | tar -x` and a sync.
//
// The floor is openssl, zstd and tar on the host, which take the same digests and read the data back, and the start of
// one container. It leaves out the start of Windlass and its work on the stack.
import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { BenchFleet, docker } from './fleet.ts';
import { runWindlass, timeWindlass } from './program.ts';
import { compareTimes, median, type Row } from './rig.ts';
import { runInClone, setUpTrust } from './trust.ts';
import { buildFillScript, COMPOSE_FILE, DOCKER_RUN, IMAGE, readSizeMib, timeShell } from './volume-data.ts';

const RUNS = 3;
const BUDGET = 1.3;

export async function benchRestore(): Promise<readonly Row[]> {
  const mib = readSizeMib();
  const fleet = new BenchFleet(1);
  const name = fleet.names[0]!;
  const [container, volume, peerVolume] = [`${name}-web-1`, `${name}_data`, `${name}_peer`];
  const [packed, peerFolder] = [join(fleet.dir, 'peer.tar.zst'), join(fleet.dir, 'peer')];
  try {
    fleet.commit({ [`stacks/${name}/compose.yaml`]: COMPOSE_FILE });
    setUpTrust(fleet);
    runWindlass(fleet, 'run', '--once');
    docker('exec', container, 'sh', '-c', `${buildFillScript(mib / 4)}; echo archived >/data/mark`);
    const archive = runWindlass(fleet, 'backup', name).trim();
    timeShell(`${DOCKER_RUN} -v ${volume}:/data:ro ${IMAGE} tar -C /data -cf - . | zstd -q -3 -o ${packed}`);

    const plain = join(fleet.dir, 'peer.tar');
    timeShell(`zstd -dq ${packed} -o ${plain}`);
    // A restore checks the stored bytes before it starts, and both digests during the extraction.
    const sameChecks = `set -e; openssl dgst -sha256 ${packed}
      openssl dgst -sha256 ${packed} ${plain} & zstd -dcq ${packed} | tar -C ${peerFolder} -xf -; wait $!
      sync -f ${peerFolder} & tar -C ${peerFolder} -b 128 -cf - . | wc -c; wait $!
      ${DOCKER_RUN} ${IMAGE} true`;

    const [ours, inContainer, onHost, floor]: [number[], number[], number[], number[]] = [[], [], [], []];
    // No measurement must pay for the writes or deletions of the one before.
    const flush = () => execFileSync('sync');
    const timeOnHost = (script: string): number => {
      mkdirSync(peerFolder);
      flush();
      const elapsedMs = timeShell(script);
      rmSync(peerFolder, { recursive: true });
      return elapsedMs;
    };
    for (let run = 0; run < RUNS; run++) {
      flush();
      inContainer.push(
        timeShell(
          `zstd -dcq ${packed} | ${DOCKER_RUN} -i -v ${peerVolume}:/data ${IMAGE} sh -c 'tar -C /data -xf - && sync'`,
        ),
      );
      docker('volume', 'rm', peerVolume);
      onHost.push(timeOnHost(`zstd -dcq ${packed} | tar -C ${peerFolder} -xf - && sync -f ${peerFolder}`));
      // The digest of the tar must not pay for a read from the disk, because a restore takes it from the stream.
      timeShell(`cat ${plain} >/dev/null`);
      floor.push(timeOnHost(sameChecks));

      docker('exec', container, 'sh', '-c', 'echo overwritten >/data/mark');
      const request = ['--archive', archive, '--id', `run-${run}`, '--safety', 'none', '--reason', 'bench'];
      runInClone(fleet, 'request', 'restore', name, ...request, '--approve', '--yes');
      flush();
      ours.push(timeWindlass(fleet, 'run', '--once'));
      if (docker('exec', container, 'cat', '/data/mark') !== 'archived')
        throw new Error(`the restore did not run: ${runWindlass(fleet, 'requests')}`);
    }
    const shared = { kind: 'command', stacks: 1 } as const;
    return [
      {
        bench: 'restore',
        ...shared,
        peer: 'zstd -d | docker run -i … tar -x && sync',
        ...compareTimes(median(ours), median(inContainer), BUDGET),
        note: `${mib} MiB, half of it random; \`run --once\` checks the request and the archive, extracts, verifies, switches and deploys; no safety archive and no settle time; median of ${RUNS}`,
      },
      {
        bench: 'restore-beside-host-tar',
        ...shared,
        peer: 'zstd -d | tar -x && sync',
        ...compareTimes(median(ours), median(onHost), BUDGET),
        note: 'the same runs, beside an extraction into a folder of the host',
      },
      {
        bench: 'restore-beside-same-checks',
        ...shared,
        peer: 'openssl, zstd, tar and docker run',
        ...compareTimes(median(ours), median(floor), null),
        note: 'the same runs, beside native programs that take the same digests, read the data back and start a container',
      },
    ];
  } finally {
    await fleet.dispose();
    // Each restore retained the previous contents in a volume of its own.
    const volumes = docker('volume', 'ls', '-q', '--filter', `label=com.docker.compose.project=${name}`);
    docker('volume', 'rm', '-f', peerVolume, ...volumes.split('\n').filter(Boolean));
  }
}
