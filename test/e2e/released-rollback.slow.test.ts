// The rollback that release ce2b481b could never end, because the stack is broken on its live data and on the archive.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { State } from '../../src/state/state.ts';
import { EIGHTH_RELEASE } from '../compat/release.ts';
import { readNote, removeStuckStack, STUCK_CHECK, STUCK_STACK, unpackStuckRestore } from '../compat/stuck-restore.ts';
import { PROGRAM } from '../program.ts';
import { inspect } from './fleet.ts';

it('ends the rollback that release ce2b481b left stuck, and then deploys a fix', async () => {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'wlt-release-')));
  const stateDir = join(folder, 'state');
  onTestFinished(() => {
    removeStuckStack(stateDir);
    rmSync(folder, { recursive: true, force: true });
  });
  const windlass = (...args: string[]) =>
    spawnSync(process.execPath, [PROGRAM, ...args], { cwd: folder, encoding: 'utf8' });
  const readRecords = () => {
    const store = openStore({ directory: stateDir });
    const { restores, switchLocks } = new State(store).request;
    const records = {
      restore: restores.get('stuck')!,
      lock: switchLocks.get('stuck'),
      holds: store.holds(STUCK_STACK),
    };
    store.close();
    return records;
  };
  unpackStuckRestore(EIGHTH_RELEASE.pathOf('stuck-restore.tar.gz'), folder);
  // The state names the engine of the machine that recorded it.
  expect(windlass('nodes', 'accept', 'local', '--yes').status).toBe(0);
  const stuck = readRecords();
  expect(stuck.restore).toMatchObject({ phase: 'back', endedAtMs: 0, switch: { isUndone: true } });
  expect(stuck.lock).not.toBeNull();

  const { stderr } = windlass('run', '--once');
  const { restore, lock, holds } = readRecords();
  expect(restore.phase, stderr).toBe('failed');
  expect(restore.endedAtMs).toBeGreaterThan(0);
  expect(lock).toBeNull();
  expect(holds.filter(({ kind }) => kind === 'held')).toEqual([]);
  const { snapshot } = JSON.parse(windlass('requests', 'stuck', '-o', 'json').stdout);
  expect(snapshot).toMatchObject({ state: 'failed', reason: 'RESTORE_FAILED' });
  expect(readNote(`${STUCK_STACK}_data_undone_g1`)).toBe('corrupt in the archive');

  const compose = join(folder, `fleet/stacks/${STUCK_STACK}/compose.yaml`);
  writeFileSync(compose, readFileSync(compose, 'utf8').replace(STUCK_CHECK, 'test -f /data/note'));
  execFileSync('git', ['commit', '-qam', 'Accept the note'], { cwd: join(folder, 'fleet') });
  const pass = windlass('run', '--once');
  expect(pass.status, pass.stderr).toBe(0);
  expect(inspect(`${STUCK_STACK}-web-1`)).toMatchObject({
    Config: { Healthcheck: { Test: ['CMD-SHELL', 'test -f /data/note'] } },
    State: { Health: { Status: 'healthy' } },
    Mounts: [{ Name: `${STUCK_STACK}_data` }],
  });
  expect(readNote(`${STUCK_STACK}_data`)).toBe('corrupt and live');
});
