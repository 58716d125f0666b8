// Tests which steps and errors the progress of a deploy shows.
import { expect, it, onTestFinished } from 'vitest';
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
  expect(quiet.err).toContain('shop converge: done');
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
  expect(err).toContain('pull-images: failed');
  expect(err).toContain('error[IMAGE_MISSING]');
  expect(err.match(/image absent:1/g)).toHaveLength(1);
});
