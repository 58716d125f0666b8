// Clones the repository into a folder that may already hold restored files and the data of stacks. It replaces no file,
// and `.git` appears last, so that an interrupted clone is simply repeated.
import { chmodSync, lstatSync, mkdirSync, mkdtempSync, realpathSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { withHostFolder } from '../../adapters/files/host-folders.ts';
import { placeFolder } from '../../adapters/files/saved-files.ts';
import type { CheckoutPlan } from '../../app/self-backup/restored-host.ts';
import { asFault } from '../../core/fault.ts';
import { findOwner, runProgram } from '../setup/programs.ts';
import { buildControllerLogin, type CheckoutSource, requireSuccess, shareAccess } from './checkout-access.ts';
import { describeOpenFolders, isCreatedFolder, prepareFolders } from './created-folders.ts';

const UNFINISHED_GIT_DIR = '.git.windlass-unfinished';

/** Returns warnings. */
export async function cloneCheckout(plan: CheckoutPlan, source: CheckoutSource): Promise<readonly string[]> {
  const scratchDir = mkdtempSync(join(tmpdir(), 'windlass-'));
  try {
    return await cloneThrough(scratchDir, plan, source);
  } catch (error) {
    throw asFault(error, 'FILES_FAILED');
  } finally {
    rmSync(scratchDir, { recursive: true, force: true });
  }
}

/**
 * Only this process may use the controller's login, and only the owner should write into the owner's folder. So the
 * repository is first cloned to `scratchDir`, from where the owner copies it.
 */
async function cloneThrough(
  scratchDir: string,
  plan: CheckoutPlan,
  source: CheckoutSource,
): Promise<readonly string[]> {
  const { folder, url } = plan;
  const failure = `cannot clone ${url} to ${folder}`;
  const clone = join(scratchDir, 'clone');
  mkdirSync(clone, { mode: 0o700 });
  const login = await buildControllerLogin(source, scratchDir);
  const run = async (...command: string[]): Promise<string> =>
    requireSuccess(failure, await runProgram(command, clone, login));
  const branch = source.ref === '' ? [] : [`--branch=${source.ref.replace(/^refs\/(?:heads|tags)\//, '')}`];
  // A clone with hard links would share its files with a local repository, and change their owner too.
  await run('git', 'clone', '--quiet', '--no-checkout', '--no-local', ...branch, '--', url, '.');
  await run('git', 'read-tree', 'HEAD');
  const tracked = (await run('git', 'ls-files', '-z')).split('\0').slice(0, -1);
  await run('chown', '-R', `${plan.owner.uid}:${plan.owner.gid}`, clone);
  chmodSync(scratchDir, 0o711);

  await placeFolder(folder, prepareFolders(source.stateDir, describeOpenFolders(folder)));
  const warnings = process.getuid?.() === 0 ? await handFoldersOver(plan, tracked, source.stateDir) : [];
  const owner = await findOwner(clone);
  const runAsOwner = async (...command: string[]): Promise<string> => requireSuccess(failure, await owner.run(command));
  warnings.push(...(await shareAccess(plan, source, owner, scratchDir)));
  const git = ['git', '-C', folder, `--git-dir=${join(clone, '.git')}`, '--work-tree=.'];
  // Without --force, git keeps a file that exists, but counts that as an error. Only a file that it left out is one.
  const written = await owner.run([...git, 'checkout-index', '--all', '--index', '--quiet']);
  if ((await runAsOwner(...git, 'ls-files', '--deleted')) !== '') requireSuccess(failure, written);
  // The copy is made only now, so that no file of a commit can land in it and become a hook.
  const gitDir = join(folder, UNFINISHED_GIT_DIR);
  await runAsOwner('rm', '-rf', '--', gitDir);
  await runAsOwner('cp', '-R', '--', '.git', gitDir);
  await runAsOwner('mv', '--', gitDir, join(folder, '.git'));
  if (tracked.includes('.gitmodules')) warnings.push(`run \`git submodule update --init --recursive\` in ${folder}`);
  return warnings;
}

/**
 * Gives the owner the folders into which git has to write, if the bootstrap has created them for root or the former
 * owner. Files and other folders keep their owners, on whom containers may rely.
 */
async function handFoldersOver(
  { folder, owner }: CheckoutPlan,
  tracked: readonly string[],
  stateDir: string,
): Promise<string[]> {
  const formerUid = statSync(folder).uid;
  const root = await withHostFolder(folder, null, async ({ address }) => realpathSync(address));
  const inspect = (path: string) => lstatSync(join(root, path), { throwIfNoEntry: false });
  const needed = new Set<string>();
  for (const path of tracked.filter((path) => inspect(path) === undefined))
    for (let parent = dirname(path); parent !== '.'; parent = dirname(parent)) needed.add(parent);
  // The checkout's own folder comes last, because it tells a repeated clone who the former owner was.
  for (const path of [...needed, '.']) {
    if (!inspect(path)?.isDirectory()) continue;
    await withHostFolder(join(root, path), null, async ({ handle, address }) => {
      const stats = await handle.stat({ bigint: true });
      const uid = Number(stats.uid);
      if (uid === owner.uid || ![0, formerUid].includes(uid) || !isCreatedFolder(stateDir, stats)) return;
      if (realpathSync(address) === join(root, path)) await handle.chown(owner.uid, owner.gid);
    });
  }
  if (formerUid === 0 || formerUid === owner.uid) return [];
  return [
    `the restored files in ${folder}, such as .env, keep their user ID ${formerUid}, and ${owner.name} has ${owner.uid}`,
  ];
}
