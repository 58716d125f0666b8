// Measures what open dashboards cost a reconcile pass, and how soon the overview is usable while they are open.
//
// A pass is a resync of all stacks, timed as the event loop's busy time per pass over 2 s, and the median of three
// rounds. In the changing fleet, 10 stacks are suspended or resumed before each pass. The overview is the median of
// five loads with an empty cache and 50 other open streams, up to the first frame that shows stacks.
import { type ChildProcess, fork } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Browser } from 'playwright-core';
import { launchBrowser } from '../test/browser/browser.ts';
import { buildDashboard } from '../test/browser/build.ts';
import type { PassOrder } from './dashboard-controller.ts';
import { BenchFleet } from './fleet.ts';
import { median, type Row, round } from './rig.ts';

const STREAMS = 50;
const ROUNDS = 3;
const ROUND_MS = 2_000;
const UPDATE_LIMIT_MS = 10_000;
const PAGE_LOADS = 5;
const MAX_SLOWDOWN = 1.2;
const SETUP = 'simulated engine; real git, state store and HTTP server';

interface Target {
  readonly controller: ChildProcess;
  readonly url: string;
  readonly token: string;
  readonly names: readonly string[];
}

export async function benchDashboard(size: number): Promise<readonly Row[]> {
  await buildDashboard();
  const fleet = new BenchFleet(size);
  const token = randomBytes(24).toString('hex');
  const controller = fork(
    join(import.meta.dirname, 'dashboard-controller.ts'),
    [fleet.repo, join(fleet.dir, 'state')],
    {
      env: { ...process.env, WINDLASS_API_TOKEN: token },
    },
  );
  const exited = once(controller, 'exit');
  try {
    const target = { controller, url: await receive<string>(controller), token, names: fleet.names };
    return [
      await benchPass(target, 'pass-50-streams', 0),
      await benchPass(target, 'pass-50-streams-changing', Math.min(10, size)),
      await benchOverview(target),
    ];
  } finally {
    controller.kill('SIGKILL');
    await exited;
    rmSync(fleet.dir, { recursive: true, force: true });
  }
}

function receive<T>(controller: ChildProcess): Promise<T> {
  return new Promise((resolve, reject) => {
    const fail = (): void => reject(new Error('the controller exited'));
    controller.once('exit', fail).once('message', (message) => {
      controller.off('exit', fail);
      resolve(message as T);
    });
  });
}

/** Alternates between no streams and all of them, so that other load affects both alike. */
async function benchPass(target: Target, bench: string, changes: number): Promise<Row> {
  const timePasses = (): Promise<number> => {
    target.controller.send({ durationMs: ROUND_MS, changes } satisfies PassOrder);
    return receive<number>(target.controller);
  };
  const without: number[] = [];
  const withStreams: number[] = [];
  await timePasses();
  for (let index = 0; index < ROUNDS; index++) {
    without.push(await timePasses());
    const streams = await openStreams(target);
    withStreams.push(await timePasses());
    const deadline = performance.now() + UPDATE_LIMIT_MS;
    for (const { response, hasUpdate } of streams) {
      while (changes > 0 && !hasUpdate() && performance.now() < deadline) await sleep(20);
      if (response.closed || (changes > 0 && !hasUpdate())) throw new Error('a stream ended, or missed its updates');
      response.destroy();
    }
  }
  const [oursMs, peerMs] = [median(withStreams), median(without)];
  return {
    bench,
    kind: 'simulated',
    stacks: target.names.length,
    oursMs: round(oursMs),
    peer: 'no open stream',
    peerMs: round(peerMs),
    ratio: Math.round((oursMs / peerMs) * 100) / 100,
    budgetMs: round(peerMs * MAX_SLOWDOWN),
    note: `${SETUP}; ${changes} stacks change in each pass; the ratio is with streams to without; median of ${ROUNDS}`,
  };
}

function openStreams({ url, token }: Target) {
  const open = async () => {
    const request = get(`${url}/api/v1/events/stream`, { agent: false, headers: { authorization: `Bearer ${token}` } });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    if (response.statusCode !== 200) throw new Error(`a stream was refused with status ${response.statusCode}`);
    let hasUpdate = false;
    response.on('data', (chunk: Buffer) => {
      hasUpdate ||= chunk.includes('event: stacks');
    });
    return { response, hasUpdate: () => hasUpdate };
  };
  return Promise.all(Array.from({ length: STREAMS }, open));
}

async function benchOverview(target: Target): Promise<Row> {
  const streams = await openStreams(target);
  const browser = await launchBrowser();
  try {
    const times: number[] = [];
    for (let index = 0; index < PAGE_LOADS; index++) times.push(await timeOverview(browser, target));
    return {
      bench: 'overview-usable',
      kind: 'simulated',
      stacks: target.names.length,
      oursMs: round(median(times)),
      peer: '',
      peerMs: null,
      ratio: null,
      budgetMs: 1_000,
      note: `${SETUP}; Chromium with an empty cache, ${STREAMS} other streams open; median of ${times.map(Math.round).join(', ')}`,
    };
  } finally {
    await browser.close();
    for (const { response } of streams) response.destroy();
  }
}

/** Resolves `painted` with the time from the start of the navigation to the end of the first frame that has rows. */
const WATCH_FOR_ROWS = `window.painted = new Promise((resolve) => {
  const check = () =>
    document.querySelector('tbody tr') ? setTimeout(() => resolve(performance.now())) : requestAnimationFrame(check);
  requestAnimationFrame(check);
})`;

async function timeOverview(browser: Browser, { url, token, names }: Target): Promise<number> {
  const page = await browser.newPage({ viewport: { width: 1360, height: 860 } });
  try {
    await page.addInitScript(WATCH_FOR_ROWS);
    await page.goto(`${url}/#token=${token}`);
    const ms = await (await page.waitForFunction('window.painted')).jsonValue();
    // The page only counts as usable if its search finds the last stack.
    await page.getByRole('searchbox').fill(names.at(-1)!);
    await page
      .getByRole('table')
      .getByRole('link', { name: names.at(-1)! })
      .waitFor();
    return Number(ms);
  } finally {
    await page.close();
  }
}
