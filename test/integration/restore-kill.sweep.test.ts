// Kills a restore or recovery at many points and checks that resuming it never mixes old and new data.
import { execFile } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { openDependencies } from '../../src/bootstrap/dependencies.ts';
import { docker, Fleet, inspect } from '../e2e/fleet.ts';
import { entry } from '../program.ts';
import { PROTECTED, VARIANTS } from '../protect.ts';
import { sweep } from '../sweep.ts';

const STACK = 'wlt-rkill';
const KILLS = Number(process.env['WINDLASS_KILLS'] ?? 10);
/** The number of kill points in a recovery. */
const RECOVERS = Math.ceil(KILLS / 2);
/** Each kill in the switch is a test of its own, so that `-t` can select some. */
const SWITCH_KILLS = Number(process.env['WINDLASS_KILLS'] ?? 4);
const OTHER = `${STACK}-by-hand`;
const PROCESS = entry('test/e2e/restoring-process.ts');
const COMPOSE = `services:
  web:
    image: windlass-test/busybox:1
    command: sleep 1d
    network_mode: none
    stop_grace_period: 0s
    user: "0"
    restart: always
    environment: { PASSWORD: $PASSWORD }
    volumes: [data:/data, ./files:/files]
volumes: { data: {} }
`;

describe.each(sweep(VARIANTS, [PROTECTED]))('a killed restore with $name settings', (settings) => {
  let fleet: Fleet;
  let archive = '';

  const runRestore = (
    id: string,
    { at, target = STACK, env }: { at?: number; target?: string; env?: Record<string, string> } = {},
  ): Promise<{ signal: string | null; calls: number; err: string }> =>
    new Promise((done) => {
      const args = [PROCESS, fleet.state, fleet.bare, STACK, target, archive, id];
      if (at !== undefined) args.push(String(at));
      execFile(
        process.execPath,
        args,
        { encoding: 'utf8', timeout: 480_000, env: { ...process.env, ...env } },
        (error, out, err) => done({ signal: error?.signal ?? null, calls: Number(out.trim() || -1), err }),
      );
    });
  const inside = (stack: string, ...command: string[]): string => docker('exec', `${stack}-web-1`, ...command);
  /** Returns the distinct contents of the container's data files. */
  const readContents = (stack = STACK): readonly string[] => [
    ...new Set(inside(stack, 'cat', '/data/a', '/data/b', '/files/c').split('\n')),
  ];
  const write = (word: string): void =>
    void inside(STACK, 'sh', '-c', `for file in /data/a /data/b /files/c; do echo ${word} > $file; done; sync`);
  /** The plain settings get only the sample of the kill points, even in a full sweep. */
  const select = (points: readonly number[], isSampled: (point: number, nth: number) => boolean): readonly number[] =>
    settings === PROTECTED ? sweep(points, isSampled) : points.filter(isSampled);
  /** Spreads `count` kill points over the calls, except for the last `spared` calls. */
  const pickKillPoints = (count: number, calls: number, spared: number): readonly number[] =>
    Array.from({ length: count }, (_, kill) => 1 + Math.floor((kill * (calls - 1 - spared)) / (count - 1)));

  beforeAll(async () => {
    fleet = new Fleet({ settle: '100ms', settings });
    fleet.owns(STACK);
    fleet.removeLeftovers();
    fleet.push({
      [`stacks/${STACK}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nvars: { PASSWORD: "@secret!" }\n',
      [`stacks/${STACK}/compose.yaml`]: COMPOSE,
    });
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code, applied.err).toBe(0);
    write('archived');
    const backedUp = await fleet.windlass('backup', STACK);
    expect(backedUp.code, backedUp.err).toBe(0);
    archive = backedUp.out.trim();
  });
  afterAll(() => fleet.dispose());

  it('ends with entirely old or entirely new data', {
    tags: 'release-too',
    timeout: 600_000 + KILLS * 60_000,
  }, async () => {
    write('live');
    const complete = await runRestore('whole');
    expect([complete.signal, readContents()], complete.err).toEqual([null, ['archived']]);
    expect(complete.calls).toBeGreaterThan(KILLS);
    const ends: string[] = [];
    // Later runs find more in the cache and make fewer calls.
    for (const at of select(pickKillPoints(KILLS, complete.calls, 13), (_, nth) => nth % 5 === 2)) {
      const id = `kill-${ends.length}`;
      write(id);
      const killed = await runRestore(id, { at });
      expect([at, killed.signal]).toEqual([at, 'SIGKILL']);
      // The project's volumes must survive the kill.
      const kept = docker('volume', 'ls', '-q', '--filter', `label=com.docker.compose.project=${STACK}`).split('\n');
      expect(kept.length).toBeGreaterThan(0);
      const resumed = await runRestore(id);
      const found = readContents();
      expect(found, `at call ${at}: ${resumed.err}`).toHaveLength(1);
      expect(['archived', id]).toContain(found[0]);
      const deps = await openDependencies({
        stateDir: fleet.state,
        source: { name: 'main', url: fleet.bare, ref: 'main' },
      });
      const record = deps.state.request.restores.get(id);
      await deps.close();
      expect([at, record?.phase]).toEqual([at, found[0] === 'archived' ? 'done' : 'failed']);
      ends.push(`${at}: ${found[0] === 'archived' ? 'the archived data' : 'the live data'}`);
    }
    console.log(`of ${complete.calls} calls, killed before ${ends.join(', ')}`);
  });

  describe('in its switch', () => {
    const env = { KILL_CALLS: 'switch' };
    const listStates = () =>
      docker('ps', '-a', '-q', '--filter', `volume=${STACK}_data`)
        .split('\n')
        .map((id) => docker('inspect', '-f', '{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}', id));
    let points: readonly number[] = [];
    let paths: readonly string[] = [];

    beforeAll(async () => {
      const options = [`--name=${OTHER}`, '--network=none', '--restart=always', '--stop-timeout=0'];
      const label = `--label=com.docker.compose.project=${OTHER}`;
      fleet.owns(OTHER);
      docker('run', '-d', ...options, label, '-v', `${STACK}_data:/data`, 'windlass-test/busybox:1', 'sleep', '1d');
      const volume = docker('volume', 'inspect', '-f', '{{.Mountpoint}}', `${STACK}_data`);
      paths = [
        join(volume, 'a'),
        join(volume, 'b'),
        join(fleet.state, 'stacks', STACK, 'tree/stacks', STACK, 'files/c'),
      ];
      const { calls, err } = await runRestore('switch-whole', { env });
      expect(calls, err).toBeGreaterThan(SWITCH_KILLS);
      // The first calls only prepare the switch, and their number depends on the cache.
      points = pickKillPoints(SWITCH_KILLS, calls - 2, 2).map((at) => at + 2);
    });
    afterAll(() => void docker('rm', '-f', OTHER));

    it.each(select([...Array(SWITCH_KILLS).keys()], (nth) => nth === 1))(
      'leaves no user on a mixture and then finishes, at point %i',
      async (nth) => {
        const id = `switch-${nth}`;
        write(id);
        expect((await runRestore(id, { at: points[nth] ?? 0, env })).signal).toBe('SIGKILL');
        const found = new Set(paths.map((path) => (existsSync(path) ? readFileSync(path, 'utf8') : path)));
        if (found.size > 1) expect(listStates()).toEqual(['exited no', 'exited no']);
        const resumed = await runRestore(id);
        expect([readContents(), docker('exec', OTHER, 'cat', '/data/a')], resumed.err).toEqual([
          ['archived'],
          'archived',
        ]);
        expect(listStates()).toEqual(['running always', 'running always']);
      },
    );
  });

  it('completes a renamed recovery and leaves the original untouched', {
    tags: 'release-only',
    timeout: 600_000 + RECOVERS * 90_000,
  }, async () => {
    write('running');
    const names = Array.from({ length: RECOVERS + 1 }, (_, nth) => `${STACK}-${nth}`);
    for (const name of names) fleet.owns(name);
    const original = inspect(`${STACK}-web-1`).Id;
    const complete = await runRestore('recover-whole', { target: `${STACK}-0` });
    expect([complete.signal, readContents(`${STACK}-0`)], complete.err).toEqual([null, ['archived']]);
    expect(complete.calls).toBeGreaterThan(RECOVERS);
    const points = select(pickKillPoints(RECOVERS, complete.calls, 13), (_, nth) => nth === Math.floor(RECOVERS / 2));
    for (const [nth, at] of points.entries()) {
      const target = `${STACK}-${nth + 1}`;
      const id = `recover-${nth}`;
      const killed = await runRestore(id, { at, target });
      expect([at, killed.signal]).toEqual([at, 'SIGKILL']);
      const resumed = await runRestore(id, { target });
      const deps = await openDependencies({
        stateDir: fleet.state,
        source: { name: 'main', url: fleet.bare, ref: 'main' },
      });
      const outcome = deps.state.request.recoveries.get(id)?.outcomes[target]?.state;
      await deps.close();
      expect([at, outcome, readContents(target)], resumed.err).toEqual([at, 'done', ['archived']]);
      expect([inspect(`${STACK}-web-1`).Id, readContents()]).toEqual([original, ['running']]);
    }
    console.log(`of ${complete.calls} calls of a recover, killed before ${points.join(', ')}`);
  });
});
