// Checks the test hosts themselves: tests of remote nodes would pass falsely on hosts that share the machine's files.
import { spawnSync } from 'node:child_process';
import { existsSync, globSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeAbandonedHosts, startHosts } from '../hosts/host-set.ts';
import { readPidFile, waitUntil } from '../hosts/processes.ts';

it('gives each host its own identity and files, and a network to the others', async () => {
  const set = await startHosts(['one', 'two'], { images: ['windlass-test/web:1'] });
  onTestFinished(set.stop);
  const { one, two } = set.hosts;
  const readId = (host: typeof one): Promise<string> => host.docker('info', '--format', '{{.ID}}');
  const id = await readId(one);
  expect(await readId(two)).not.toBe(id);
  expect(await two.docker('info', '--format', '{{.Name}}')).toBe('two');

  const path = `/tmp/${basename(set.folder)}`;
  await one.exec('mkdir', path);
  expect([existsSync(path), two.hasFile(path), one.hasFile(set.folder)]).toEqual([false, false, false]);
  await one.restart();
  expect([one.hasFile(path), await readId(one)]).toEqual([true, id]);

  await one.docker('run', '--detach', '--publish=80:8080', '--env=WEB_NAME=shop', 'windlass-test/web:1');
  const fetchPage = (): Promise<string> =>
    two.docker('run', '--rm', '--entrypoint=wget', 'windlass-test/web:1', '-qO-', one.link.address).catch(() => '');
  await waitUntil('the page of the other host', async () => (await fetchPage()).startsWith('shop 1'));

  await set.stop();
  expect(globSync([set.folder, `/sys/fs/cgroup/{,*/}${basename(set.folder)}`])).toEqual([]);
});

it('ends the hosts of a killed run and removes their files', async () => {
  const module = JSON.stringify(resolve(import.meta.dirname, '../hosts/host-set.ts'));
  const script = `import { cpSync } from 'node:fs';
    import { startHosts } from ${module};
    const { folder } = await startHosts(['one'], { images: [] });
    cpSync(folder + '/one/init.pid', process.argv[1]);
    console.log(folder);
    process.kill(process.pid, 'SIGKILL');`;
  const scratch = mkdtempSync(join(tmpdir(), 'wlt-'));
  onTestFinished(() => rmSync(scratch, { recursive: true }));
  const pidFile = join(scratch, 'init.pid');
  const { stdout, stderr, signal } = spawnSync(process.execPath, ['--input-type=module', '-e', script, pidFile]);
  expect(signal, String(stderr)).toBe('SIGKILL');
  await waitUntil('the host to end', () => readPidFile(pidFile) === null);
  await removeAbandonedHosts();
  await waitUntil('the folder to be removed', () => !existsSync(String(stdout).trim()));
});
