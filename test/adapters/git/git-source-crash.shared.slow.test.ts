import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, test } from 'vitest';
import { createGitFixture, serve, type TestRepository } from './fixture.ts';

const ctx = createGitFixture();
const { openTestSource: openHere } = ctx;
let folder = '';
let mirror = '';
let repository: TestRepository;
beforeEach(() => {
  ({ folder, mirror, repository } = ctx);
});

describe('after a crash', () => {
  const script = (url: string): string => `
    import { openSource } from ${JSON.stringify(join(import.meta.dirname, '../../../src/adapters/git/git-source.ts'))};
    import { RealClock } from ${JSON.stringify(join(import.meta.dirname, '../../../src/adapters/clock/real-clock.ts'))};
    const source = openSource({ spec: { name: 'fleet', url: ${JSON.stringify(url)}, ref: 'main' }, mirrorDir: ${JSON.stringify(mirror)}, clock: new RealClock() });
    console.log(await source.tip());
    await source.fetch();
    console.log('fetched');
    setInterval(() => {}, 1000);
  `;
  const start = (url: string): ChildProcess =>
    spawn(process.execPath, ['--input-type=module', '-e', script(url)], { stdio: ['ignore', 'pipe', 'inherit'] });
  const waitForOutput = async (child: ChildProcess): Promise<void> => {
    await new Promise((resolve) => child.stdout!.once('data', resolve));
  };
  const kill = async (child: ChildProcess): Promise<void> => {
    const exited = new Promise((resolve) => child.once('exit', resolve));
    child.kill('SIGKILL');
    await exited;
  };

  test('the next process cleans up an interrupted fetch and fetches again', async () => {
    const first = repository.commit('one', { a: '1' });
    const server = await serve(folder);
    try {
      const before = openHere({ url: `${server.url}/fleet` });
      await before.fetch();
      await before.close();
      let release = (): void => {};
      server.options = {
        hold: new Promise((resolve) => {
          release = resolve;
        }),
      };
      const waiting = server.requests.length;
      const child = start(`${server.url}/fleet`);
      const readOwners = (): { child: { pid: number } }[] =>
        readdirSync(join(mirror, 'windlass-owners')).map((name) =>
          JSON.parse(readFileSync(join(mirror, 'windlass-owners', name), 'utf8')),
        );
      await expect.poll(() => server.requests.length).toBeGreaterThan(waiting);
      // git can reach the server before its parent has recorded it.
      await expect.poll(readOwners).toMatchObject([{ child: { pid: expect.any(Number) } }]);
      await kill(child);
      const [owner] = readOwners();
      expect(() => process.kill(owner!.child.pid, 0)).not.toThrow();
      for (const leftover of [
        'refs/windlass/fetched.lock',
        'packed-refs.lock',
        'objects/pack/tmp_pack_AbCdEf',
        'objects/pack/pack-1.keep',
      ]) {
        writeFileSync(join(mirror, leftover), '');
      }
      const second = repository.commit('two', { a: '2' });
      const source = openHere({ url: `${server.url}/fleet` });
      expect(await source.tip()).toBe(first);
      release();
      expect(await source.fetch()).toBe(second);
      expect(readdirSync(join(mirror, 'objects/pack')).filter((name) => /tmp_|keep/.test(name))).toEqual([]);
      for (let tries = 0; existsSync(`/proc/${owner!.child.pid}`) && tries < 100; tries += 1) {
        await new Promise((resolve) => setTimeout(resolve, 10));
        if (readFileSync(`/proc/${owner!.child.pid}/stat`, 'latin1').includes(') Z ')) break;
      }
    } finally {
      await server.close();
    }
  });

  test('locks of a running process are kept', async () => {
    repository.commit('one');
    const child = start(repository.path);
    await waitForOutput(child);
    await waitForOutput(child);
    const lock = join(mirror, 'packed-refs.lock');
    writeFileSync(lock, '');
    const source = openHere();
    await source.tip();
    expect(existsSync(lock)).toBe(true);
    await source.close();
    await kill(child);
    await openHere().tip();
    expect(existsSync(lock)).toBe(false);
  });

  test('a failed fetch removes its own locks and keeps those of pins', async () => {
    repository.commit('one');
    const source = openHere();
    await source.fetch();
    mkdirSync(join(mirror, 'refs/windlass/pins'), { recursive: true });
    for (const ref of ['pins/stack-web', 'fetched']) writeFileSync(join(mirror, 'refs/windlass', `${ref}.lock`), '');
    renameSync(repository.path, `${repository.path}-away`);
    await expect(source.fetch()).rejects.toThrow();
    expect(existsSync(join(mirror, 'refs/windlass/fetched.lock'))).toBe(false);
    expect(existsSync(join(mirror, 'refs/windlass/pins/stack-web.lock'))).toBe(true);
  });

  test('an empty ref file left by a power loss is repaired', async () => {
    const tip = repository.commit('one');
    const source = openHere();
    await source.fetch();
    await source.close();
    for (const ref of ['tip', 'fetched']) writeFileSync(join(mirror, 'refs/windlass', ref), '');
    const again = openHere();
    expect(await again.tip()).toBeNull();
    expect(await again.fetch()).toBe(tip);
  });

  test.each([
    ['empty', ''],
    ['filled with zeros', '\0'.repeat(41)],
  ])('tags and pins that a power loss left %s are repaired, also beside another process', async (_, content) => {
    const first = repository.commit('one');
    repository.git('tag', '-a', '-m', 'approve', 'windlass/approve/one');
    const other = openHere({ tags: true });
    await other.fetch();
    await other.pin('stack-web', first);
    for (const ref of ['tags/approve/one', 'pins/stack-web'])
      writeFileSync(join(mirror, 'refs/windlass', ref), content);
    const tip = repository.commit('two');

    const source = openHere({ tags: true });
    expect(await source.fetch()).toBe(tip);
    expect(await source.tags()).toEqual([{ oid: repository.git('rev-parse', 'windlass/approve/one') }]);
  });

  test('killed between the fetch and its acceptance: the next fetch accepts it', async () => {
    repository.commit('one');
    const source = openHere();
    await source.fetch();
    await source.close();
    const tip = repository.commit('two');
    execFileSync('git', [
      `--git-dir=${mirror}`,
      'fetch',
      '-q',
      repository.path,
      '+refs/heads/main:refs/windlass/fetched',
    ]);
    const again = openHere();
    expect(await again.tip()).not.toBe(tip);
    expect(await again.fetch()).toBe(tip);
    expect(await again.tip()).toBe(tip);
  });

  test('a partly created mirror is completed', async () => {
    const tip = repository.commit('one');
    mkdirSync(join(mirror, 'objects'), { recursive: true });
    writeFileSync(join(mirror, 'HEAD'), '');
    expect(await openHere().fetch()).toBe(tip);
    expect(statSync(mirror).mode & 0o777).toBe(0o755);
  });
});
