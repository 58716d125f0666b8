// Tests the flags and the log output of `windlass run`.
import { expect, it, onTestFinished } from 'vitest';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { windlass } from '../fake-terminal.ts';

it('the controller logs each hook action of a deploy', async () => {
  const sim = new SimEnvironment();
  try {
    sim.source.push({
      'stacks/shop/compose.yaml': 'services:\n  web:\n    image: windlass-test/busybox:1\n',
      'stacks/shop/stack.yaml':
        'apiVersion: windlass/v1\nkind: Stack\nhooks:\n  pre_install: [{ sleep: 1s }]\n  post_install: [{ sleep: 2s }]\n',
    });
    const stop = new AbortController();
    const run = windlass(sim, ['run'], { stop: stop.signal });
    const isDone = () => sim.deps.store.runs({ stack: 'shop', outcome: 'succeeded' }).length > 0;
    for (let tries = 0; tries < 600 && !isDone(); tries++) await sim.run(sim.clock.sleep(100));
    stop.abort();
    const { err } = await sim.run(run);
    expect(err).toMatch(/shop: pre_install hook 1: sleep 1s\n[\s\S]*shop: post_install hook 1: sleep 2s\n/);
    expect(err).not.toMatch(/converge|shop-web-1/);
  } finally {
    sim.dispose();
  }
});

const parseLines = (text: string): unknown[] =>
  text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line));

it('logs JSON lines with the level, stack and reason as fields, and redacts only their values', async () => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  sim.source.push({ 'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: hunter2\n' });
  const stop = new AbortController();
  const redact = (text: string) => text.replaceAll(/hunter2|level/g, '[redacted]');
  const run = windlass(sim, ['run', '--log-format', 'json'], { stop: stop.signal, redact });
  while (sim.deps.store.events({ stack: 'shop' }).length === 0) await sim.run(sim.clock.sleep(100));
  stop.abort();
  const entries = parseLines((await sim.run(run)).err);
  const time = expect.stringMatching(/^\d{4}-.*Z$/);
  expect(entries).toContainEqual({ level: 'info', time, msg: 'ready' });
  expect(entries).toContainEqual({
    level: 'error',
    time,
    stack: 'shop',
    reason: 'InvalidSpec',
    msg: expect.stringContaining('[redacted]'),
  });
});

it('logs a fatal error as JSON with its code and without colour', async () => {
  const { code, err } = await windlass(null, ['run', '--log-format', 'json', '--poll', '0'], { tty: true });
  expect(code).toBe(3);
  expect(parseLines(err)).toMatchObject([
    { level: 'error', code: 'USAGE', msg: expect.stringMatching(/^error\[USAGE\]/) },
  ]);
});

it.each(['--poll', '--interval'])('refuses %s with --once', async (flag) => {
  expect((await windlass(null, ['run', '--once', flag, '5s'])).code).toBe(3);
});

it('exits from --once with the code of the pass, and ends the log with its problems', async () => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  sim.source.push({ 'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: unknown\n' });
  const { code, err } = await windlass(sim, ['run', '--once', '--log-format', 'json']);
  expect([code, parseLines(err).at(-1)]).toMatchObject([1, { level: 'error', stack: 'shop', reason: 'InvalidSpec' }]);
});
