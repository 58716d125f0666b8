// The files in a release's archives can be read one by one, also from its encrypted store.
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { expect, it } from 'vitest';
import { everyNth, sweep } from '../sweep.ts';
import { Installation, LATER_RELEASES } from './release.ts';

it.each(sweep(LATER_RELEASES, everyNth(4)))(
  'extracts the data and a sealed file of release $name',
  { timeout: 240_000 },
  async (release) => {
    await using installation = await Installation.unpack(release);
    const { id } = release.readGolden('backups-show-overlay').output;
    const files: { path: string; type: string; sizeBytes: number }[] = await installation.callJson([
      'backups',
      'ls',
      id,
    ]);
    const extract = async (path: string) => {
      await installation.call([
        'backups',
        'extract',
        id,
        path,
        '--to',
        installation.pathOf('rescued'),
        '--store',
        'offsite',
      ]);
      return readFileSync(installation.pathOf(`rescued/${basename(path)}`));
    };
    const file = files.find(({ type }) => type === 'file')!;
    expect(await extract(file.path)).toHaveLength(file.sizeBytes);
    expect(String(await extract(files.find(({ type }) => type === 'sealed')!.path))).toBe('TOKEN=not-in-git\n');
  },
);
