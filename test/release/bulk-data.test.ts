// Tests on a real engine what the copies of rehearsals and drills get of the data in `backup.bulk`, from tar and from restic.
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { docker, Fleet } from '../e2e/fleet.ts';
import { PROTECTED } from '../protect.ts';

const PHOTOS = 600;
const PHOTO = Buffer.alloc(70_000, 'photo');

/** The hook fails without the markers, the databases or the files beside the bulk, and reports the photos that it sees. */
const CHECK = [
  'test -f /uploads/library/.marker',
  'test -d /uploads/empty',
  'test -s "/uploads/library/[1]*.db"',
  'test -s /uploads/library/deep/pg/base/1',
  'test -s /html/program',
  'test "$(stat -c %u /uploads/library)" = 33',
  'test "$(stat -c %a /uploads)" = 750',
  'echo seen $(find /uploads /html -name "*.jpg" | wc -l) $(find /uploads -name "*.jpg" | sort | head -n 1)',
].join(' && ');

it.for(['tar', 'restic'])('leaves out the photos of a %s archive', { timeout: 600_000 }, async (format, context) => {
  const name = `wlt-bulk-${format}`;
  const fleet = new Fleet({ settle: '0s', settings: PROTECTED });
  context.onTestFinished(() => fleet.dispose());
  fleet.owns(name, `${name}-drill`);
  fleet.removeLeftovers();
  const run = async (...args: string[]): Promise<string> => {
    const { code, out, err } = await fleet.windlass(...args);
    expect(code, out + err).toBe(0);
    return out;
  };
  const declare = (version: number) => ({
    [`stacks/${name}/compose.yaml`]: JSON.stringify({
      services: {
        app: {
          image: 'windlass-test/busybox:1',
          command: ['sleep', '1d'],
          init: true,
          network_mode: 'none',
          environment: { VERSION: String(version) },
          volumes: ['uploads:/uploads', './html:/html'],
        },
      },
      volumes: { uploads: {} },
    }),
    [`stacks/${name}/stack.yaml`]: JSON.stringify({
      apiVersion: 'windlass/v1',
      kind: 'Stack',
      backup: { bulk: ['uploads', './html/data'], ...(format === 'tar' && { restic: [] }) },
      hooks: { test: [{ exec: { service: 'app', command: ['sh', '-c', CHECK] } }] },
    }),
  });
  fleet.push(declare(1));
  await run('apply', '--yes');
  const mounts: { Source: string; Destination: string }[] = JSON.parse(
    docker('inspect', '-f', '{{json .Mounts}}', `${name}-app-1`),
  );
  const write = (target: string, path: string, content: Buffer | string = PHOTO): void => {
    const file = join(mounts.find(({ Destination }) => Destination === target)!.Source, path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, content);
  };
  for (let index = 0; index < PHOTOS; index++) write('/uploads', `library/${1_000 + index}.jpg`);
  write('/uploads', 'library/.marker', '');
  for (const path of ['[1]*.db', 'deep/pg/base/1', 'deep/pg/PG_VERSION']) write('/uploads', `library/${path}`);
  for (const path of ['program', 'data/1.jpg']) write('/html', path);
  docker('exec', `${name}-app-1`, 'sh', '-c', 'mkdir /uploads/empty; chown 33 /uploads/library; chmod 750 /uploads');
  await run('backup', name);
  const readSeen = async (): Promise<readonly string[]> => {
    const history = await run('history', name, '-o', 'json');
    return /"seen (\d+) ?([^"]*)"/.exec(history)!.slice(1);
  };

  fleet.push(declare(2));
  const rehearsal = JSON.parse(await run('rehearse', name, '-o', 'json'));
  expect(rehearsal.outcome).toBe('passed');
  expect(rehearsal.notExercised).toContainEqual(expect.stringContaining('600 of 604 files in uploads'));
  expect(rehearsal.notExercised).toContainEqual(expect.stringContaining('./html/data'));
  expect((await readSeen())[0]).toBe('0');

  const drill = JSON.parse(await run('backups', 'drill', name, '-o', 'json'));
  expect(drill.outcome).toBe('verified');
  expect(drill.message).toContain('rolling sample of 304 of 604 files in uploads');
  const [count, firstPhoto] = await readSeen();
  expect(count).toBe('301');
  await run('backups', 'drill', name);
  expect((await readSeen())[1]).not.toBe(firstPhoto);
});
