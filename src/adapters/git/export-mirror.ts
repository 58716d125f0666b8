// Copies one commit's history, and the signed `windlass/` tags about requests and policies, from the controller's git
// mirror into a new bare repository.
import { mkdir, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault, getErrorMessage } from '../../core/fault.ts';
import type { Run } from '../process/run.ts';
import { buildGitEnvironment, buildMirrorArguments } from './git-command.ts';
import { TAG_REFS } from './mirror.ts';

export interface MirrorExport {
  readonly mirrorDir: string;
  /** An absolute path. The folder must be empty or absent. */
  readonly folder: string;
  readonly commit: string;
  /** Without `refs/heads/`. */
  readonly branch: string;
  readonly run: Run;
  readonly deadlineMs: number;
}

export async function exportMirror({
  mirrorDir,
  folder,
  commit,
  branch,
  run,
  deadlineMs,
}: MirrorExport): Promise<void> {
  const toFault = (error: unknown): Fault =>
    new Fault('FILES_FAILED', `cannot create a repository in ${folder}: ${getErrorMessage(error)}`, { cause: error });
  const existing = await mkdir(folder, { recursive: true })
    .then(() => readdir(folder))
    .catch((error: unknown) => Promise.reject(toFault(error)));
  if (existing.length > 0) throw new Fault('USAGE', `${folder} is not empty; remove it, or name a new folder`);
  const git = async (gitDir: string, ...args: readonly string[]): Promise<void> => {
    const env = buildGitEnvironment(mirrorDir);
    const input = { program: 'git', args: [...buildMirrorArguments(gitDir), ...args], cwd: gitDir, env, deadlineMs };
    const { exitCode, stderr } = await run(input);
    if (exitCode !== 0) throw new Error(`git ${args[0]} failed: ${stderr.trim()}`);
  };
  try {
    await git(folder, 'init', '--quiet', '--bare', '--template=', `--initial-branch=${branch}`);
    const refspecs = [`${commit}:refs/heads/${branch}`, `${TAG_REFS}*:refs/tags/windlass/*`];
    await git(mirrorDir, 'push', '--quiet', '--end-of-options', folder, ...refspecs);
  } catch (error) {
    // A half-filled repository would be refused as not empty at the next attempt.
    for (const name of await readdir(folder).catch(() => []))
      await rm(join(folder, name), { recursive: true, force: true });
    throw toFault(error);
  }
}
