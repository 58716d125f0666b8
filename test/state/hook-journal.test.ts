import { expect, it } from 'vitest';
import type { HookState } from '../../src/core/hook/run-state.ts';
import { RUN } from '../sim/hook-world.ts';
import { openTestState } from './open-test-state.ts';

it('keeps runs until they are cleared, and keeps their logs afterwards', () => {
  const journal = openTestState().state.hookJournal;
  const state = { version: 1, run: RUN } as unknown as HookState;
  expect(journal.load('k')).toBeNull();
  journal.save('k', state);
  const logs = ['10', '3', '3/then/1'].map((id) => ({ id, name: `job ${id}`, text: 'text' }));
  for (const log of logs) journal.saveLog(RUN, log);
  journal.saveLog({ ...RUN, phase: 'post_update' }, { id: '1', name: 'job', text: 'other' });
  expect(journal.all()).toEqual([state]);
  journal.clear('k');
  expect(journal.all()).toEqual([]);
  expect(journal.logs('sso', 'post_install').map((log) => log.id)).toEqual(['3', '3/then/1', '10']);
  journal.clearLogs(RUN);
  expect(journal.logs('sso', 'post_install')).toEqual([]);
  expect(journal.logs('sso', 'post_update')).toEqual([{ id: '1', name: 'job', text: 'other' }]);
});

it('keeps the `once` marker only for the latest definition of an action', () => {
  const journal = openTestState().state.hookJournal;
  const ran = { digest: 'd', halted: false, outputs: {} };
  journal.saveRanOnce('sso/post_install/3/aaa', ran);
  journal.saveRanOnce('sso/post_install/3/then/1/ccc', ran);
  journal.saveRanOnce('sso/post_install/3/bbb', ran);
  expect(journal.ranOnce('sso/post_install/3/aaa')).toBeNull();
  expect(journal.ranOnce('sso/post_install/3/bbb')).toEqual(ran);
  expect(journal.ranOnce('sso/post_install/3/then/1/ccc')).toEqual(ran);
});
