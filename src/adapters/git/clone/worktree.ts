// Reads the uncommitted state of a checkout for `validate`. Everything that git writes goes to a temporary mirror, never to the checkout.
import { existsSync } from 'node:fs';
import { lstat, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import type { Run } from '../../process/run.ts';
import { buildGitEnvironment, buildMirrorArguments } from '../git-command.ts';
import { findRepository } from '../ref-files.ts';
import { actAsOwner } from './owner.ts';
import { openCloneGit } from './run-git.ts';

const MAX_LISTING_BYTES = 64 * 1024 * 1024;

/** Staged, unstaged and untracked paths. A bare repository has none. */
export async function listUncommitted(folder: string, run: Run): Promise<readonly string[]> {
  if (!existsSync(join(folder, '.git'))) return [];
  const args = ['status', '--porcelain', '-z', '--no-renames', '--untracked-files=normal', '--ignore-submodules=dirty'];
  return (await readRecords(folder, run, args)).map((record) => record.slice('XY '.length));
}

export interface SnapshotOptions {
  readonly folder: string;
  readonly mirrorDir: string;
  readonly run: Run;
  readonly maxBytes: number;
  readonly deadlineMs: number;
  readonly signal: AbortSignal;
}

/** Commits the files that `git add --all` would stage to the mirror, and returns the commit. */
export async function snapshotWorktree(options: SnapshotOptions): Promise<string> {
  const { folder, mirrorDir, run, deadlineMs, signal } = options;
  const repository = await findRepository(folder);
  if (repository === null || repository.gitDir === folder)
    throw new Fault('USAGE', `${folder} is not the top folder of a git checkout; name one, or run \`git init\` there`);
  const staged = await readRecords(folder, run, ['ls-files', '-z', '--stage']);
  const changed = await readRecords(folder, run, ['ls-files', '-z', '--modified', '--others', '--exclude-standard']);
  await checkSize(folder, changed, options.maxBytes);

  const runInMirror = async (args: readonly string[], records: readonly string[] = []): Promise<string> => {
    const { exitCode, stdout, stderr } = await run({
      program: 'git',
      args: [...buildMirrorArguments(mirrorDir), `--work-tree=${folder}`, ...args],
      cwd: folder,
      env: buildGitEnvironment(mirrorDir),
      input: records.map((record) => `${record}\0`).join(''),
      deadlineMs,
      signal,
    });
    if (exitCode !== 0)
      throw new Fault('CLONE_REFUSED', `cannot read the working tree of ${folder} (git: ${stderr.split('\n')[0]})`);
    return stdout.trim();
  };
  const alternates = join(mirrorDir, 'objects/info/alternates');
  for (const path of [alternates, join(mirrorDir, 'index')]) await rm(path, { force: true });
  await runInMirror(['update-index', '-z', '--index-info'], staged);
  await runInMirror(['update-index', '-z', '--add', '--remove', '--replace', '--stdin'], changed.toReversed());
  const tree = await runInMirror(['write-tree', '--missing-ok']);
  const identity = ['-c', 'user.name=Windlass', '-c', 'user.email=windlass@localhost'];
  const commit = await runInMirror([...identity, 'commit-tree', '-m', 'Uncommitted changes', tree]);
  // The checkout's objects become an alternate of the mirror only now. When git is asked to write an object that an
  // alternate already has, it touches that object's file, which would change the checkout.
  await writeFile(alternates, `${join(repository.commonDir, 'objects')}\n`);
  return commit;
}

async function checkSize(folder: string, paths: readonly string[], maxBytes: number): Promise<void> {
  let totalBytes = 0;
  for (const path of paths) {
    // Deleted files are listed too. Git reports the unreadable ones.
    totalBytes += (await lstat(join(folder, path)).catch(() => null))?.size ?? 0;
    if (totalBytes > maxBytes)
      throw new Fault('GIT_TOO_LARGE', `uncommitted files exceed ${maxBytes} bytes at ${path}; add data to .gitignore`);
  }
}

async function readRecords(folder: string, run: Run, args: readonly string[]): Promise<readonly string[]> {
  const git = openCloneGit(await actAsOwner({ folder, run, env: process.env }));
  const { stdout } = await git.readBytes(args, undefined, MAX_LISTING_BYTES);
  return Buffer.from(stdout).toString('utf8').split('\0').slice(0, -1);
}
