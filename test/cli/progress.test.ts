// Tests which steps and errors the progress of a deploy shows.
import { stripVTControlCharacters } from 'node:util';
import { expect, it, onTestFinished, vi } from 'vitest';
import type { Io } from '../../src/cli/io.ts';
import { createProgressObserver } from '../../src/cli/progress.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { windlass } from './fake-terminal.ts';

function createFleet(service = 'image: windlass-test/busybox:1'): SimEnvironment {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  sim.source.push({ 'stacks/shop/compose.yaml': `services:\n  web: { ${service} }\n` });
  return sim;
}

it.each([[['apply', '--yes']], [['reconcile', '--all']]])('%j shows idle steps only with --verbose', async (argv) => {
  const quiet = await windlass(createFleet(), argv);
  const verbose = await windlass(createFleet(), [...argv, '--verbose'], { tty: true });
  expect(verbose.err).toContain('shop converge: done');
  expect(verbose.out + verbose.err).toContain('; digest sha256:');
  expect(quiet.out + quiet.err).not.toContain('sha256:');
  expect(quiet.err).toMatch(
    /shop: starting web\nshop: Container shop-web-1 Started\n.*\nshop: done in \S+\n1 deployed\n$/,
  );
  for (const idle of ['not applicable', 'satisfied']) {
    expect(verbose.err).toContain(idle);
    expect(quiet.err).not.toContain(idle);
  }
});

it.each([
  { flags: [], tty: false },
  { flags: [], tty: true },
  { flags: ['--verbose'], tty: false },
])('names the failed step and prints its error once with %j', async ({ flags, tty }) => {
  const sim = createFleet('image: absent:1, pull_policy: never');
  const { code, err } = await windlass(sim, ['apply', '--yes', ...flags], { tty });
  expect(code).toBe(1);
  expect(err).toMatch(/pull-images: failed|in step pull-images/);
  expect(err).toContain('error[IMAGE_MISSING]');
  expect(err.match(/image absent:1/g)).toHaveLength(1);
});

it.each([false, true])('announces each change once, with tty %s', async (tty) => {
  const sim = createFleet('image: windlass-test/busybox:1, deploy: { replicas: 3 }');
  const { err } = await windlass(sim, ['apply', '--yes'], { tty });
  expect(
    stripVTControlCharacters(err)
      .replace(/ in \S+/, '')
      .split('\n'),
  ).toEqual([
    'shop: starting web',
    ...(tty ? [] : [1, 2, 3]).map((replica) => `shop: Container shop-web-${replica} Started`),
    'shop: waiting until the services are stable',
    'shop: done',
    '1 deployed',
    '',
  ]);
});

it('names the busy stacks after a silence, until the run ends', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const log = vi.fn();
  const observer = await createProgressObserver({ log } as unknown as Io, {});
  observer.onRunStart?.('deploy', []);
  observer.onTargetStart?.('layer 1', 'shop', 0);
  vi.advanceTimersByTime(30_000);
  observer.onRunEnd?.();
  vi.advanceTimersByTime(60_000);
  expect(log.mock.calls).toEqual([['still deploying shop (30s)']]);
});

it('suggests `backups list` for `backup list` once that has failed', async () => {
  const sim = createFleet();
  const missing = await windlass(sim, ['backup', 'list']);
  expect(missing.err).toMatch(/error\[NOT_FOUND\][\s\S]*did you mean `windlass backups list`\?\n$/);
  expect((await windlass(sim, ['backup', 'other'])).err).not.toContain('windlass backups list');
});
