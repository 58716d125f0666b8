// Counts the requests that are lost behind Traefik and Caddy while a service is updated.
//
// Each proxy gets 20 requests a second, half of them POST, from the start of an update until 4 s after the command
// exits. The client does not retry, and a request is lost unless it gets the app's answer within 5 s. Caddy retries a
// failed connection for 2 s, which hides most of a short outage.
//
// The app has one replica, boots in 1 s, answers in 50 ms and finishes its requests on SIGTERM. One broken version
// exits, and the other never listens. Both tools get the same Compose file, with `monitor: 2s` and a drain that fails
// the healthcheck and waits 7 s. Windlass gets more requests because its updates take longer.
import { execFile, spawn, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Fleet } from '../test/e2e/fleet.ts';
import { findServerProgram, freePort } from '../test/servers.ts';

export interface LossRow {
  readonly bench: string;
  readonly requests: number;
  /** The lost requests of each update, in order. */
  readonly lost: readonly number[];
  readonly note: string;
}

const PROJECT = 'wlt-bench-rollout';
const REQUESTS_PER_SECOND = 20;
const REQUEST_TIMEOUT_MS = 5_000;
/** The load continues for this long after each update, because plain `up -d` returns before the service is ready. */
const TAIL_MS = 4_000;

/** The app takes 1 s to boot and 50 ms to answer. On SIGTERM it stops listening and finishes its requests. */
const APP = `mkdir -p /run/www/cgi-bin && cd /run/www && echo ok > health
printf '#!/bin/sh\\ncat >/dev/null; usleep 50000; printf "Content-Type: text/plain\\\\r\\\\n\\\\r\\\\nok"\\n' > cgi-bin/app
chmod +x cgi-bin/app; sleep 1; httpd -f -p 8080 & trap 'kill $$!; sleep 1; exit 0' TERM; wait`;
const UPDATES = [...Array<string>(5).fill(APP), 'sleep 1; exit 1', 'trap exit TERM; sleep 1d & wait'];

const CADDYFILE = `{
  admin off
  auto_https off
}
:80 {
  reverse_proxy web:8080 {
    lb_try_duration 2s
    transport http {
      dial_timeout 500ms
    }
  }
}
`;

/** The test image has no shared libraries, so a program from the host needs those of the host. */
function listLibraryMounts(program: string): readonly string[] {
  // The shell adds the loader, which ldd omits for a program that needs nothing else.
  const paths = spawnSync('ldd', [program, '/bin/sh'], { encoding: 'utf8' }).stdout.match(/\/\S+(?= \(0x)/g) ?? [];
  return [...new Set(paths)].map((path) => `${path}:${path}:ro`);
}

function buildComposeFile(version: number, script: string, caddy: { path: string; port: number }): string {
  const web = {
    image: 'windlass-test/busybox:1',
    command: ['sh', '-c', script],
    environment: { VERSION: String(version) },
    labels: {
      'traefik.http.routers.web.rule': 'PathPrefix(`/`)',
      'traefik.http.services.web.loadbalancer.server.port': '8080',
      bench: PROJECT,
    },
    healthcheck: {
      test: 'wget -qO- http://127.0.0.1:8080/health',
      interval: '1s',
      retries: 2,
      start_period: '5s',
      start_interval: '1s',
    },
    deploy: { update_config: { order: 'start-first', monitor: '2s' } },
    'x-windlass': { drain: { command: ['rm', '-f', '/run/www/health'], delay: '7s' } },
  };
  const proxy = {
    image: 'windlass-test/busybox:1',
    command: ['/caddy', 'run', '--adapter', 'caddyfile', '--config', '/Caddyfile'],
    volumes: [`${caddy.path}:/caddy:ro`, './Caddyfile:/Caddyfile:ro', ...listLibraryMounts(caddy.path)],
    ports: [`127.0.0.1:${caddy.port}:80`],
  };
  return JSON.stringify({ services: { web, proxy } });
}

async function sendRequest(port: number, method: 'GET' | 'POST'): Promise<boolean> {
  try {
    const response = await fetch(`http://127.0.0.1:${port}/cgi-bin/app`, {
      method,
      body: method === 'POST' ? 'order' : null,
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    });
    return (await response.text()) === 'ok' && response.ok;
  } catch {
    return false;
  }
}

/** Sends requests at a fixed rate, half of them POST, without waiting for answers and without retries. */
async function sendLoad(port: number, until: Promise<unknown>): Promise<readonly boolean[]> {
  const results: Promise<boolean>[] = [];
  const startMs = performance.now();
  const timer = setInterval(() => {
    while (results.length < ((performance.now() - startMs) * REQUESTS_PER_SECOND) / 1_000)
      results.push(sendRequest(port, results.length % 2 === 0 ? 'GET' : 'POST'));
  }, 10);
  await until.finally(() => clearInterval(timer));
  return Promise.all(results);
}

async function waitUntilServing(port: number): Promise<void> {
  for (const untilMs = Date.now() + 60_000; !(await sendRequest(port, 'GET')); await sleep(200))
    if (Date.now() > untilMs) throw new Error(`the proxy on port ${port} does not reach the app`);
}

/** `deploy` returns whether it succeeded. */
async function measureUpdates(
  tool: string,
  ports: Readonly<Record<string, number>>,
  deploy: (version: number, script: string) => Promise<boolean>,
): Promise<readonly LossRow[]> {
  if (!(await deploy(0, APP))) throw new Error(`${tool} could not install the stack`);
  await Promise.all(Object.values(ports).map(waitUntilServing));
  const loads = Object.entries(ports).map(([proxy, port]) => ({ proxy, port, requests: 0, lost: [] as number[] }));
  const outcomes: string[] = [];
  for (const [index, script] of UPDATES.entries()) {
    const update = deploy(index + 1, script).then(async (succeeded) => {
      outcomes.push(succeeded ? 'ok' : 'failed');
      await sleep(TAIL_MS);
    });
    await Promise.all(
      loads.map(async (load) => {
        const results = await sendLoad(load.port, update);
        load.requests += results.length;
        load.lost.push(results.filter((isAnswered) => !isAnswered).length);
      }),
    );
  }
  const note = `five good and two broken updates, reported as ${outcomes.join(' ')}`;
  return loads.map(({ proxy, requests, lost }) => ({ bench: `rollout ${proxy}, ${tool}`, requests, lost, note }));
}

export async function benchRollout(): Promise<readonly LossRow[]> {
  const ports = { traefik: await freePort(), caddy: await freePort() };
  const caddy = { path: findServerProgram('caddy').path, port: ports.caddy };
  const traefik = spawn(
    findServerProgram('traefik').path,
    [
      `--entrypoints.web.address=127.0.0.1:${ports.traefik}`,
      `--providers.docker.endpoint=${process.env['DOCKER_HOST'] ?? 'unix:///var/run/docker.sock'}`,
      `--providers.docker.constraints=Label(\`bench\`,\`${PROJECT}\`)`,
      '--global.checknewversion=false',
      '--global.sendanonymoususage=false',
    ],
    { stdio: 'ignore' },
  );
  const fleet = new Fleet();
  try {
    const ours = await measureUpdates('windlass', ports, async (version, script) => {
      fleet.push({
        [`stacks/${PROJECT}/compose.yaml`]: buildComposeFile(version, script, caddy),
        [`stacks/${PROJECT}/Caddyfile`]: CADDYFILE,
      });
      return (await fleet.windlass('apply', '--yes')).code === 0;
    });
    fleet.removeLeftovers();
    const file = join(fleet.clone, 'stacks', PROJECT, 'compose.yaml');
    const plain = await measureUpdates('docker compose up -d', ports, (version, script) => {
      writeFileSync(file, buildComposeFile(version, script, caddy));
      return promisify(execFile)('docker', ['compose', '-f', file, 'up', '-d']).then(
        () => true,
        () => false,
      );
    });
    return [...ours, ...plain];
  } finally {
    traefik.kill();
    await fleet.dispose();
  }
}
