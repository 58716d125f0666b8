// The failures that decide the exit code of `run --once` are recorded apart from its log and its stored state.
import { expect, it, onTestFinished, vi } from 'vitest';
import { PassFailures } from '../../src/controller/pass-failures.ts';
import { Reporter } from '../../src/controller/reporter.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

function setUp() {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const failures = new PassFailures(sim.deps);
  const stop = new AbortController().signal;
  const reporter = new Reporter({ deps: sim.deps, revision: { commit: '' }, stop, log() {}, failures } as never);
  return { sim, failures, reporter };
}

it('counts an error event, but no warning', () => {
  const { failures, reporter } = setUp();
  reporter.emit('blog', 'warning', 'BackupFailed', 'slow');
  reporter.emit('shop', 'error', 'BackupFailed', 'no');
  expect(failures.addTo([])).toEqual([{ stack: 'shop', kind: 'failed', reason: 'BackupFailed', message: 'no' }]);
});

it('counts a failure that cannot be stored', () => {
  const { sim, failures, reporter } = setUp();
  vi.spyOn(sim.deps.store, 'appendEvent').mockImplementation(() => {
    throw new Error('the disk is full');
  });
  reporter.logInternalError('resyncing the stacks', new Error('the disk is full'));
  expect(failures.addTo([])).toMatchObject([{ stack: '', kind: 'failed' }]);
});

it('lists each failed request, and one failure of a stack', () => {
  const { failures, reporter } = setUp();
  for (const request of ['a', 'b']) reporter.reportFailure({ request, message: request });
  for (const message of ['first', 'second']) reporter.logError('shop', message);
  expect(failures.addTo([]).map(({ message }) => message)).toEqual(['a', 'b', 'first']);
});
