// The service and the volume data that the backup and restore benchmarks share. The volume has 1 GiB unless
// WINDLASS_BENCH_BACKUP_MIB is set.
import { spawnSync } from 'node:child_process';

export const MIB = 1024 * 1024;
export const IMAGE = 'windlass-test/busybox:1';
/** With a log driver the engine would also log the whole stream, which is five times slower. */
export const DOCKER_RUN = 'docker run --rm --log-driver none --network none';

/** The service `web` mounts the volume `data`, and writes nothing. */
export const COMPOSE_FILE = `services:
  web:
    image: ${IMAGE}
    command: sleep 2147483647
    init: true
    network_mode: none
    stop_grace_period: 0s
    volumes: ["data:/data"]
volumes: { data: {} }
`;

export function readSizeMib(): number {
  const mib = Number(process.env['WINDLASS_BENCH_BACKUP_MIB'] ?? 1024);
  if (!Number.isInteger(mib) || mib < 8 || mib > 65_536)
    throw new Error('WINDLASS_BENCH_BACKUP_MIB must be an integer from 8 to 65536');
  return mib;
}

/** Returns a script that writes 4 MiB files: half of them random, half highly compressible. */
export const buildFillScript = (files: number): string =>
  `i=0; while [ $i -lt ${files / 2} ]; do
     dd if=/dev/urandom of=/data/random-$i bs=1M count=4 2>/dev/null
     yes "line $i of a file that repeats itself" | head -c 4194304 >/data/text-$i
     i=$((i + 1)); done`;

export function timeShell(line: string): number {
  const startedAt = performance.now();
  const { status, stderr } = spawnSync('bash', ['-o', 'pipefail', '-c', line], { encoding: 'utf8' });
  if (status !== 0) throw new Error(`the peer failed: ${stderr}`);
  return performance.now() - startedAt;
}
