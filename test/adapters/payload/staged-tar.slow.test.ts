// A tar that is copied before some changes and updated after them must equal the one that GNU tar writes at the end.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { appendFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { scanTree } from '../../../src/adapters/payload/staging/scan-tree.ts';
import { Spool } from '../../../src/adapters/payload/staging/spool.ts';
import { FolderStager } from '../../../src/adapters/payload/staging/stage-folder.ts';
import { StagedTar } from '../../../src/adapters/payload/staging/staged-tar.ts';
import { buildTarCreateArguments } from '../../../src/adapters/payload/tar-command.ts';
import { type Programs, run, spawnStream } from '../../../src/adapters/process/run.ts';

const { signal } = new AbortController();
const base = mkdtempSync(join(tmpdir(), 'wlt-staged-'));
afterAll(() => rmSync(base, { recursive: true }));

const sha256 = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');
const sh = (cwd: string, script: string) => execFileSync('bash', ['-ec', script], { cwd, stdio: 'pipe' });
const writeAt = (file: string, block: number): string =>
  `dd if=/dev/urandom of=${file} bs=4096 seek=${block} count=3 conv=notrunc`;

const FILES = `
  mkdir -p dir/sub other cache; echo one >a; echo two >dir/b; echo three >dir/sub/c; echo x >cache/x; echo k >keep.log
  ln -s a link; mkfifo fifo; echo linked >dir/h1; ln dir/h1 other/h2
  echo odd >"$(printf 'bad\\377name')"; echo odd >'ünï'; echo odd >'-T'; echo odd >'back\\nslash'; echo odd >$'new\\nline'
  echo long >"$(printf 'n%.0s' {1..200})"`;
const LARGE = `${FILES}; head -c 9437777 /dev/urandom >large; truncate -s 40M holes; ${writeAt('holes', 5)}; ${writeAt('holes', 4000)}`;

async function stage(setUp: string, exclude: readonly string[] = [], programs: Programs = { run, spawnStream }) {
  const parent = mkdtempSync(join(base, 'case-'));
  const root = join(parent, 'data');
  mkdirSync(root);
  sh(root, setUp);
  const spool = await Spool.create(parent, 0);
  // Flushing the whole file system matters only for mmap, and would make these tests as slow as the busiest disk user.
  const withoutSync: Programs = { ...programs, run: (input) => run({ ...input, program: 'true' }) };
  const options = { programs: withoutSync, root, exclude, displayName: 'the folder', stallMs: 60_000 };
  const tar = new StagedTar(spool, await scanTree(root, exclude, signal), options);
  await tar.copy(signal);
  return { parent, root, tar, [Symbol.asyncDispose]: () => spool.close() };
}

describe.concurrent('a staged tar', () => {
  it.for([
    ['nothing', FILES, 'true'],
    [
      'new, deleted and rewritten files',
      FILES,
      'rm -r dir/sub link; echo 1 >>a; mkdir new; echo n >new/n; ln -s x link',
    ],
    ['content with the same size and mtime', FILES, 'touch -r a ../time; echo uno >a; touch -r ../time a; rm ../time'],
    ['modes and times', FILES, 'chmod 4711 a; chmod 700 dir .; touch -d 1960-01-01T00:00:00.5 dir/b; touch -h link'],
    ['types', FILES, 'rm -r a dir/sub; mkdir a; echo f >a/f; echo file >dir/sub'],
    ['swapped directories', FILES, 'mv dir tmp; mv other dir; mv tmp other'],
    ['a hard link that now comes first', FILES, 'ln dir/h1 0first; ln a z'],
    ['a deleted first hard link', FILES, 'rm dir/h1'],
    ['hard links whose directory was renamed', FILES, 'mv dir zdir'],
    ['files with unusual names', FILES, 'for f in *; do if [ -f "./$f" ]; then echo more >>"./$f"; fi; done'],
    ['blocks of large files', LARGE, `${writeAt('large', 255)}; ${writeAt('large', 2000)}; ${writeAt('holes', 4001)}`],
    ['large files that grew', LARGE, `head -c 2000001 /dev/urandom >>large; echo end >>holes; ${writeAt('holes', 3)}`],
    ['large files that shrank', LARGE, 'truncate -s 8400001 large; truncate -s 10M holes'],
    ['new holes', LARGE, 'fallocate -p -o 1M -l 2M large; fallocate -p -o 0 -l 1M holes'],
    ['replaced and linked large files', LARGE, 'cp holes tmp; mv large holes; mv tmp large; ln holes zlink'],
  ] as const)('matches a direct tar after a change of %s', async ([, setUp, change], { expect }) => {
    const exclude = ['cache', 'dir/*.log', '[xy].tmp'];
    await using staged = await stage(setUp, exclude);
    sh(staged.root, `${change}; echo no >>cache/x; echo no >x.tmp; mkdir y.tmp; echo no >y.tmp/f`);
    await staged.tar.update(signal);
    const bytes = Buffer.concat(await Array.fromAsync(staged.tar.read(signal)));
    const args = buildTarCreateArguments(staged.root, exclude);
    const direct = execFileSync('tar', args, { env: { ...process.env, LC_ALL: 'C' }, maxBuffer: 2 ** 27 });
    expect([staged.tar.sizeBytes, sha256(bytes)]).toEqual([direct.length, sha256(direct)]);
    expect(readdirSync(staged.parent)).toEqual(['data']);
  });

  it.for([
    ['its first copy', 'true', 'true'],
    ['a refresh', 'rm -r dir/sub dir/h1; echo 1 >>a; mkdir new; ln a new/a', 'true'],
    ['a refresh and an update', 'echo 1 >>a; rm link', 'echo 2 >>dir/b; mv other another'],
  ] as const)('matches a direct tar after %s', async ([, first, second], { expect }) => {
    await using staged = await stage(FILES);
    sh(staged.root, first);
    if (first !== 'true') await staged.tar.refresh(signal);
    sh(staged.root, second);
    if (second !== 'true') await staged.tar.update(signal);
    const args = buildTarCreateArguments(staged.root, []);
    const direct = execFileSync('tar', args, { env: { ...process.env, LC_ALL: 'C' } });
    expect(sha256(Buffer.concat(await Array.fromAsync(staged.tar.read(signal))))).toBe(sha256(direct));
  });

  it('does not read unchanged files again', async ({ expect }) => {
    let tars = 0;
    const counting: Programs = {
      run,
      spawnStream(input) {
        tars++;
        return spawnStream(input);
      },
    };
    await using staged = await stage(LARGE, [], counting);
    await staged.tar.update(signal);
    expect(tars).toBe(1);
  });

  it('fails to update while something still writes', async ({ expect }) => {
    const writing: Programs = {
      run,
      spawnStream(input) {
        const directory = input.args.find((arg) => arg.startsWith('--directory='))!.slice('--directory='.length);
        appendFileSync(join(directory, 'a'), 'more');
        return spawnStream(input);
      },
    };
    await using staged = await stage(FILES, [], writing);
    await expect(staged.tar.update(signal)).rejects.toMatchObject({ code: 'PAYLOAD_CHANGED' });
  });
});

it('makes no copy on a file system whose timestamps miss writes', async () => {
  const options = { programs: { run, spawnStream }, root: '/dev/shm', exclude: [], displayName: '', stallMs: 60_000 };
  await expect(new FolderStager({ minBytes: 0, reserveBytes: 0 }).stage(options, { signal })).rejects.toMatchObject({
    code: 'PAYLOAD_NO_WAY',
  });
});

it('stops filling a spool when the reserve of free space is reached', async () => {
  const spool = await Spool.create(base, Number.MAX_SAFE_INTEGER);
  await expect(spool.append([Buffer.alloc(32 * 1024 * 1024)])).rejects.toMatchObject({ code: 'PAYLOAD_NO_SPACE' });
  await spool.close();
});
