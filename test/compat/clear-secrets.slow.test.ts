// The first command removes the secrets that 2d889ea9 stored in clear, and changes nothing else.
import { rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { RECORDED_FOLDER, readDocument, unpackClearSecrets } from './clear-secrets.ts';

const SECRET = /Clear\d|Tail\d|itsTail/;
const findLeaks = (files: Map<string, string>): string[] =>
  [...files].flatMap(([path, text]) => (SECRET.test(text) ? path : [])).sort();

it('removes them from the rows, the free pages, the write-ahead log and the copy of a migration', async () => {
  const { state, run, readFiles, open } = unpackClearSecrets();
  expect(findLeaks(readFiles())).toEqual(['windlass.db', 'windlass.db-wal', 'windlass.db.v1.bak']);
  const archives = readFiles('archives');
  // This connection keeps the log from being deleted when the command ends.
  using database = open();
  database
    .prepare("UPDATE named_values SET body = replace(body, ?, ?) WHERE key = 'secrets/pin-clear'")
    .run(RECORDED_FOLDER, dirname(state));
  const before = readDocument(database, 'applied');

  const { out } = await run('history', 'pin-clear', '-o', 'json');
  expect(out).not.toMatch(SECRET);
  expect(out).toContain('recreate app');
  expect(findLeaks(readFiles())).toEqual([]);
  expect(readFiles('archives')).toEqual(archives);

  const after = readDocument(database, 'applied');
  const withoutFields = ({ desired, ...applied }) => ({
    ...applied,
    desired: { ...desired, services: desired.services.map(({ fields, ...service }) => service) },
  });
  expect(withoutFields(after)).toEqual(withoutFields(before));
  expect(after.desired.services[0].fields['environment.PROMPT']).toBe('$$HOME');
  using copy = open('windlass.db.v1.bak');
  expect(readDocument(copy, 'applied').stack).toBe('pin-clear');
});

it('removes those with a `$` without the key that opens the deployed values', async () => {
  const { state, run, readFiles } = unpackClearSecrets();
  rmSync(join(state, 'age.key'));
  expect((await run('history', 'pin-clear')).code).toBe(0);
  expect([...readFiles().values()].join().match(/Clear\d(?:logi|argument|label)/)).toBeNull();
});

it('is not stopped by a row that is not JSON', async () => {
  const { run, readFiles, open } = unpackClearSecrets();
  using database = open();
  database.exec("INSERT INTO named_values VALUES ('job-log/other', '{')");
  expect((await run('history', 'pin-clear')).code).toBe(0);
  expect([...readFiles().values()].join().match(/Clear\d(?:logi|argument|label)/)).toBeNull();
});

it('tries again if a reader has kept the write-ahead log from being emptied', async () => {
  const { run, readFiles, open } = unpackClearSecrets();
  using reader = open();
  reader.exec('BEGIN; SELECT * FROM applied');
  await run('history', 'pin-clear');
  reader.exec('COMMIT');
  await run('history', 'pin-clear');
  expect([...readFiles().values()].join().match(/Clear\d(?:logi|argument|label)/)).toBeNull();
});

it('goes on until the controller of the earlier release has ended', async () => {
  const { run, open } = unpackClearSecrets();
  using database = open();
  const runBeside = async (owner: string): Promise<boolean> => {
    const heartbeat = JSON.stringify({ owner, sinceMs: Date.now(), version: '0.8.0' });
    database.prepare("REPLACE INTO named_values VALUES ('controller', ?)").run(heartbeat);
    await run('history', 'pin-clear');
    const row = database.prepare("SELECT body FROM named_values WHERE key = 'scrub'").get();
    return JSON.parse(String(row?.['body'])).isDone;
  };
  expect(await runBeside('earlier')).toBe(false);
  expect(await runBeside('earlier')).toBe(false);
  expect(await runBeside('later')).toBe(true);
});
