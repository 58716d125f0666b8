// Times the scheduled full resync of a running controller, as its own metrics report it.
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { waitUntil } from '../test/hosts/processes.ts';
import { freePort } from '../test/servers.ts';
import type { BenchFleet } from './fleet.ts';
import { getEnvironment, getProgram } from './program.ts';
import { compareTimes, type Row } from './rig.ts';

const RUNS = 5;
const INTERVAL = '2s';
const POLL_MS = 500;

interface Totals {
  readonly count: number;
  readonly seconds: number;
}

async function readTotals(address: string, token: string): Promise<Totals> {
  // The request fails until the controller listens.
  const text = await fetch(`http://${address}/metrics`, { headers: { authorization: `Bearer ${token}` } }).then(
    (response) => response.text(),
    () => '',
  );
  const read = (suffix: string): number =>
    Number(new RegExp(`^windlass_resync_duration_seconds_${suffix}\\S* (\\S+)$`, 'm').exec(text)?.[1] ?? 0);
  return { count: read('count'), seconds: read('sum') };
}

/** The fleet must be deployed. `peerMs` is the time of a no-op `docker compose up -d` for all its stacks. */
export async function benchScheduledResync(fleet: BenchFleet, peerMs: number): Promise<Row> {
  const address = `127.0.0.1:${await freePort()}`;
  const token = randomUUID();
  const controller = spawn(getProgram(), ['run', '--interval', INTERVAL, '--listen', address], {
    env: { ...getEnvironment(fleet), WINDLASS_API_READ_ONLY_TOKEN: token },
    cwd: fleet.dir,
    stdio: 'ignore',
  });
  const exited = once(controller, 'exit');
  try {
    let totals: Totals = { count: 0, seconds: 0 };
    const waitForResync = async (): Promise<void> => {
      const { count } = totals;
      const hasAdvanced = async (): Promise<boolean> => {
        totals = await readTotals(address, token);
        return totals.count > count;
      };
      await waitUntil('another resync', hasAdvanced, POLL_MS);
    };
    // The first resync belongs to the start of the controller.
    await waitForResync();
    const start = totals;
    while (totals.count < start.count + RUNS) await waitForResync();
    const runs = totals.count - start.count;
    return {
      bench: 'resync-scheduled',
      kind: 'controller',
      stacks: fleet.names.length,
      peer: 'docker compose up -d',
      ...compareTimes((1_000 * (totals.seconds - start.seconds)) / runs, peerMs, null),
      note: `mean of ${runs} resyncs that the interval started`,
    };
  } finally {
    controller.kill();
    await exited;
  }
}
