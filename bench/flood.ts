// Measures the time from a commit to the start of its deploy, while clients flood the controller's own HTTP server.
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { on, once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { BenchFleet, buildComposeFile } from './fleet.ts';
import { getEnvironment, getProgram } from './program.ts';
import { compareTimes, measureMs, median, type Row } from './rig.ts';

const CONNECTIONS = 300;
const RUNS = 3;
/** Long enough for a flood to use up what the server allows in a burst. */
const LEAD_MS = 3_000;
const LOG_TIMEOUT_MS = 120_000;

interface Flood {
  readonly bench: string;
  readonly headers: string;
  readonly note: string;
}

export async function benchFlood(): Promise<readonly Row[]> {
  const token = randomBytes(24).toString('hex');
  const floods: readonly Flood[] = [
    { bench: 'deploy-under-refusals', headers: '', note: 'without a token' },
    {
      bench: 'deploy-under-reconnects',
      headers: 'Authorization: Bearer a-wrong-token\r\nConnection: close\r\n',
      note: 'with a wrong token and a new connection each',
    },
    { bench: 'deploy-under-reads', headers: `Authorization: Bearer ${token}\r\n`, note: 'with a valid token' },
  ];
  const fleet = new BenchFleet(1);
  const [name = ''] = fleet.names;
  const controller = spawn(getProgram(), ['run', '--listen', '0', '--settle', '200ms'], {
    cwd: fleet.dir,
    env: { ...getEnvironment(fleet), WINDLASS_API_READ_ONLY_TOKEN: token },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const exited = once(controller, 'exit');
  const log = createInterface(controller.stderr);
  const waitForLog = async (text: string): Promise<string> => {
    for await (const [line] of on(log, 'line', { signal: AbortSignal.timeout(LOG_TIMEOUT_MS), close: ['close'] }))
      if (line.includes(text)) return line;
    throw new Error('the controller of the benchmark exited');
  };
  try {
    const [listening] = await Promise.all([waitForLog('listening on'), waitForLog(`${name}: Deployed`)]);
    const port = Number(listening.split(':').at(-1));
    let edits = 0;
    const timeDeploy = async (flood?: Flood): Promise<number> => {
      const stopFlood = flood && startFlood(port, flood);
      await sleep(LEAD_MS);
      const text = buildComposeFile().replace('init: true', `init: true\n    labels: {edit: "${++edits}"}`);
      fleet.commit({ [`stacks/${name}/compose.yaml`]: text });
      const [ms] = await Promise.all([
        measureMs(() => waitForLog(`${name}: deploy `)).finally(stopFlood),
        waitForLog(`${name}: Deployed`),
      ]);
      return ms;
    };
    const quiet: number[] = [];
    const flooded = new Map(floods.map((flood): [Flood, number[]] => [flood, []]));
    // They take turns, so that a change in the machine's load affects all alike.
    for (let run = 0; run < RUNS; run++) {
      quiet.push(await timeDeploy());
      for (const [flood, times] of flooded) times.push(await timeDeploy(flood));
    }
    return [...flooded].map(([{ bench, note }, times]) => ({
      bench,
      kind: 'controller',
      stacks: 1,
      peer: 'no requests',
      ...compareTimes(median(times), median(quiet), 2),
      note: `a commit → its deploy starts, while ${CONNECTIONS} clients send requests ${note}; median of ${RUNS}`,
    }));
  } finally {
    controller.kill();
    await exited;
    await fleet.dispose();
  }
}

/** Each client sends its next request as soon as it has an answer. The returned function stops them all. */
function startFlood(port: number, { headers }: Flood): () => void {
  const request = `GET /api/v1/stacks HTTP/1.1\r\nHost: 127.0.0.1\r\n${headers}\r\n`;
  const sockets = new Set<Socket>();
  let answers = 0;
  let isStopped = false;
  const open = (): void => {
    const socket = connect(port, '127.0.0.1').on('error', () => {});
    sockets.add(socket);
    socket.write(request);
    socket.on('data', (chunk) => {
      if (!chunk.includes('HTTP/1.1 ')) return;
      answers++;
      if (!headers.includes('close')) socket.write(request);
    });
    socket.on('close', () => {
      sockets.delete(socket);
      if (!isStopped) open();
    });
  };
  for (let count = 0; count < CONNECTIONS; count++) open();
  return () => {
    isStopped = true;
    for (const socket of sockets) socket.destroy();
    if (answers === 0) throw new Error('the server answered no request of the flood');
  };
}
