// Reads and writes the operator's git clone, for the Clone port. It commits with git plumbing, so hooks, templates and
// staged changes cannot alter a statement: a signed commit or tag that, for example, makes or approves a request.
import { readFileSync, renameSync, rmSync } from 'node:fs';
import { lstat } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import type {
  Clone,
  CloneBase,
  CloneFile,
  CloneHead,
  CloneObject,
  FileChange,
  NewCommit,
  NewTag,
  SigningConfig,
  WantedKeys,
} from '../../../ports/clone.ts';
import type { CloneRemote } from '../../../ports/clone-remote.ts';
import type { StatusReader } from '../../../ports/status-ref.ts';
import { FOLDER_HISTORY_ARGUMENTS, parseFolderHistory } from '../folder-history.ts';
import { createStatusReader } from '../status/status-reader.ts';
import { parseTagListing, TAG_LISTING_FORMAT } from '../tag-listing.ts';
import { createFile, withOwnerRights } from './create-file.ts';
import { actAsOwner, findDotGit } from './owner.ts';
import { type BatchObject, dropOversized, MAX_FILE_BYTES, readFiles, readObjects } from './read-objects.ts';
import { openRemote } from './remote.ts';
import { type CloneGit, type CloneOptions, openCloneGit, tailGitOutput, toCommitFault } from './run-git.ts';
import { chooseSigningKey } from './signing-key.ts';
import { writeCommit } from './write-commit.ts';

const MAX_STATEMENTS = 20_000;
/** These entries exist in the git directory during a merge, cherry-pick, revert or rebase. */
const IN_PROGRESS_MARKERS = ['MERGE_HEAD', 'CHERRY_PICK_HEAD', 'REVERT_HEAD', 'rebase-merge', 'rebase-apply'];
const TRAILER = '^Windlass-Type: ';
const SIGNATURE_END = /\n-----END [A-Z ]+-----\s*$/;

/** Throws CLONE_REFUSED if the folder is not in a git working tree. */
export async function openClone(options: CloneOptions): Promise<Clone> {
  const { folder } = options;
  const system = await actAsOwner(options);
  const git = openCloneGit(system);
  const found = await git.tryRun([
    'rev-parse',
    '--show-toplevel',
    '--absolute-git-dir',
    '--show-object-format',
    '--is-shallow-repository',
  ]);
  if (found.exitCode !== 0) {
    // Git can also reject an existing clone, for example one that another user owns.
    if ((await findDotGit(folder)) !== null)
      throw new Fault('CLONE_REFUSED', `git cannot open the clone that contains ${folder}`, {
        data: { log: tailGitOutput(found.stderr) },
      });
    throw new Fault('CLONE_REFUSED', `${folder} is not in a git working tree; run this in your clone of the fleet`);
  }
  const [top = '', gitDir = '', format = '', shallow] = found.stdout.split('\n');
  if (format !== 'sha1')
    throw new Fault(
      'CLONE_REFUSED',
      `repositories with ${format} object ids are not supported; use a SHA-1 repository`,
    );
  const atTop = { ...system, folder: top };
  return new GitClone({ folder: top, gitDir, isShallow: shallow === 'true' }, openCloneGit(atTop), atTop);
}

const trimNewline = (text: string): string => text.replace(/\n$/, '');

const isCommitOrTag = (object: BatchObject): object is CloneObject => object.type === 'commit' || object.type === 'tag';

interface CloneLocation {
  readonly folder: string;
  readonly gitDir: string;
  readonly isShallow: boolean;
  /**
   * Set if this object came from `at`. HEAD then counts as detached at `commit`, and signed statements are also
   * searched in the history of `others`.
   */
  readonly view?: { readonly commit: string; readonly others: readonly string[] };
}

class GitClone implements Clone {
  readonly folder: string;
  readonly isShallow: boolean;
  readonly status: StatusReader;
  readonly #gitDir: string;
  readonly #view: CloneLocation['view'];
  readonly #git: CloneGit;
  readonly #system: CloneOptions;

  constructor(location: CloneLocation, git: CloneGit, system: CloneOptions) {
    this.folder = location.folder;
    this.isShallow = location.isShallow;
    this.status = createStatusReader(system);
    this.#gitDir = location.gitDir;
    this.#view = location.view;
    this.#git = git;
    this.#system = system;
  }

  async at(commit: string, others: readonly string[] = []): Promise<Clone> {
    // A fetch may have completed the history since this clone was opened.
    const isShallow = this.isShallow && (await this.#git.find(['rev-parse', '--is-shallow-repository'])) === 'true';
    const location = { folder: this.folder, gitDir: this.#gitDir, isShallow, view: { commit, others } };
    return new GitClone(location, this.#git, this.#system);
  }

  remote(name?: string): Promise<CloneRemote | null> {
    return openRemote(this.#git, this.#system, name);
  }

  async head(): Promise<CloneHead> {
    if (this.#view) return { commit: this.#view.commit, branch: null, isBusy: false };
    const [commit, branch, ...busy] = await Promise.all([
      this.#git.tryRun(['rev-parse', '--verify', '--quiet', 'HEAD^{commit}']),
      this.#git.tryRun(['symbolic-ref', '--quiet', 'HEAD']),
      ...IN_PROGRESS_MARKERS.map((name) => lstat(join(this.#gitDir, name)).catch(() => null)),
    ]);
    return {
      commit: commit.exitCode === 0 ? trimNewline(commit.stdout) : null,
      branch: branch.exitCode === 0 ? trimNewline(branch.stdout) : null,
      isBusy: busy.some((marker) => marker !== null),
    };
  }

  async file(commit: string, path: string): Promise<CloneFile | null> {
    return (await readFiles(this.#git, commit, path)).find((file) => file.path === path) ?? null;
  }

  files(commit: string, folder: string): Promise<readonly CloneFile[]> {
    return readFiles(this.#git, commit, `${folder}/`);
  }

  async readWorktreeFile(path: string): Promise<Uint8Array | null> {
    await this.#refuseLinks(path);
    const absolutePath = join(this.folder, path);
    const stats = await lstat(absolutePath).catch(() => null);
    if (stats === null) return null;
    if (!stats.isFile() || stats.size > MAX_FILE_BYTES)
      throw new Fault('CLONE_REFUSED', `${path} must be a regular file of at most 1 MiB`);
    return new Uint8Array(withOwnerRights(this.#system.owner, () => readFileSync(absolutePath)));
  }

  async listDirtyPaths(paths: readonly string[]): Promise<readonly string[]> {
    const { stdout } = await this.#git.run([
      'status',
      '--porcelain=v1',
      '-z',
      '--no-renames',
      '--untracked-files=all',
      '--ignore-submodules=all',
      '--',
      ...paths.map(toLiteralPathspec),
    ]);
    return stdout
      .split('\0')
      .filter((line) => line !== '')
      .map((line) => line.slice(3));
  }

  async listFileCommits(path: string): Promise<readonly string[]> {
    const head = this.#view?.commit ?? 'HEAD';
    const { stdout } = await this.#git.run(['rev-list', '-10', head, '--', toLiteralPathspec(path)]);
    return stdout.split('\n').filter((line) => line !== '');
  }

  async history(commit: string, folder: string): Promise<readonly FileChange[]> {
    const { stdout } = await this.#git.run([
      ...FOLDER_HISTORY_ARGUMENTS,
      `--max-count=${MAX_STATEMENTS}`,
      '--end-of-options',
      commit,
      '--',
      toLiteralPathspec(folder),
    ]);
    return parseFolderHistory(stdout.split('\n'));
  }

  async bases(branches: readonly string[]): Promise<readonly CloneBase[]> {
    const { stdout } = await this.#git.run([
      'for-each-ref',
      '--format=%(objecttype) %(objectname) %(refname)',
      'refs/remotes/',
      ...branches,
    ]);
    const refs = stdout.split('\n').flatMap((line) => {
      const [, commit = '', ref = ''] = /^commit ([0-9a-f]{40}) (refs\/\S+)$/.exec(line) ?? [];
      return ref === '' ? [] : [{ commit, ref }];
    });
    const remoteBases = refs.flatMap(({ commit, ref }): CloneBase[] => {
      const [, name = '', short = ''] = /^refs\/remotes\/([^/]+\/(\S+))$/.exec(ref) ?? [];
      const branch = `refs/heads/${short}`;
      return branches.includes(branch) ? [{ name, branch, commit }] : [];
    });
    if (remoteBases.length > 0) return remoteBases;
    return refs.flatMap(({ commit, ref }) =>
      branches.includes(ref) ? [{ name: ref.replace('refs/heads/', ''), branch: ref, commit }] : [],
    );
  }

  mergeBase(first: string, second: string): Promise<string | null> {
    return this.#git.find(['merge-base', '--end-of-options', first, second]);
  }

  async firstParent(commit: string): Promise<string | null> {
    const parent = await this.#git.find(['rev-parse', '--verify', '--quiet', `${commit}^1^{commit}`]);
    // rev-parse gives the same result for a root commit and for an unreadable commit or parent. rev-list fails on the
    // latter.
    if (parent === null) await this.#git.run(['rev-list', '--max-count=1', '--parents', '--end-of-options', commit]);
    return parent;
  }

  async descends(commit: string, ancestor: string): Promise<boolean> {
    const { exitCode } = await this.#git.tryRun(['merge-base', '--is-ancestor', '--end-of-options', ancestor, commit]);
    return exitCode === 0;
  }

  async statements(commit: string): Promise<readonly CloneObject[]> {
    const [commits, tags] = await Promise.all([
      this.#git.run([
        'rev-list',
        `--max-count=${MAX_STATEMENTS}`,
        `--grep=${TRAILER}`,
        '--end-of-options',
        commit,
        ...(this.#view?.others ?? []),
      ]),
      this.#git.run([
        'for-each-ref',
        TAG_LISTING_FORMAT,
        `--count=${MAX_STATEMENTS}`,
        '--sort=-creatordate',
        'refs/tags/windlass/',
      ]),
    ]);
    const listedTags = new Map(parseTagListing(tags.stdout.split('\n')).map((tag) => [tag.oid, tag]));
    const oids = [...listedTags.keys(), ...commits.stdout.split('\n').filter((line) => line !== '')];
    const objects = await readObjects(this.#git, await dropOversized(this.#git, oids));
    return objects.filter(isCommitOrTag).map((object) => ({ ...object, ...listedTags.get(object.oid) }));
  }

  async object(oid: string): Promise<CloneObject | null> {
    return (await readObjects(this.#git, [oid])).find(isCommitOrTag) ?? null;
  }

  signing(wanted?: WantedKeys): Promise<SigningConfig> {
    return chooseSigningKey(this.#git, this.#system, wanted);
  }

  async canBranch(name: string): Promise<boolean> {
    const formatCheck = await this.#git.tryRun(['check-ref-format', '--branch', name]);
    if (formatCheck.exitCode !== 0 || name.startsWith('-') || trimNewline(formatCheck.stdout) !== name) return false;
    const { exitCode } = await this.#git.tryRun(['show-ref', '--verify', '--quiet', `refs/heads/${name}`]);
    return exitCode !== 0;
  }

  async write(path: string, bytes: Uint8Array): Promise<void> {
    await this.#refuseLinks(path);
    try {
      createFile(join(this.folder, path), bytes, this.#system.owner);
    } catch (cause) {
      const exists = (cause as NodeJS.ErrnoException).code === 'EEXIST';
      throw new Fault('CLONE_REFUSED', exists ? `${path} already exists` : `cannot write ${path}`, { cause });
    }
  }

  async replaceDraft(path: string, bytes: Uint8Array | null): Promise<void> {
    await this.#refuseLinks(path);
    if (bytes !== null) return this.#replaceFile(path, bytes);
    withOwnerRights(this.#system.owner, () => rmSync(join(this.folder, path), { force: true }));
    // The file is rarely staged, so a locked index is no reason to fail.
    await this.#git.tryRun(['update-index', '--force-remove', '--', path]);
  }

  async commit({ message, files, sign, branch }: NewCommit): Promise<string> {
    if (this.#view) return writeCommit(this.#git, this.#view.commit, await this.#writeBlobs(files), { message, sign });
    const head = await this.head();
    const ref = branch === undefined ? head.branch : `refs/heads/${branch}`;
    if (ref === null) throw new Fault('CLONE_REFUSED', 'cannot commit: check out a branch first');
    // Check the lock before committing, or the branch would move and the index could not be updated to match.
    if (files.length > 0 && (await lstat(join(this.#gitDir, 'index.lock')).catch(() => null)) !== null)
      throw new Fault('CLONE_REFUSED', 'another git process is using this clone: .git/index.lock exists');
    const written = await this.#writeBlobs(files);
    const commit = await writeCommit(this.#git, head.commit, written, { message, sign });
    const title = message.split('\n')[0] ?? '';
    const before = (branch === undefined ? head.commit : null) ?? '0'.repeat(40);
    await this.#git.run(['update-ref', '-m', `windlass: ${title}`, ref, commit, before]);
    if (branch !== undefined) await this.#git.run(['symbolic-ref', '-m', `windlass: to ${branch}`, 'HEAD', ref]);
    for (const { path, bytes, oid } of written) {
      await this.#git.run(['update-index', '--add', '--cacheinfo', `100644,${oid},${path}`]);
      this.#replaceFile(path, bytes);
    }
    return commit;
  }

  async tag({ name, message, commit }: NewTag): Promise<string> {
    if ((await this.#git.tryRun(['check-ref-format', `refs/tags/${name}`])).exitCode !== 0)
      throw new Fault('CLONE_REFUSED', `${name} is not a valid tag name`);
    const { stderr } = await this.#git.sign(
      [
        '-c',
        'i18n.commitEncoding=UTF-8',
        'tag',
        '-s',
        '--cleanup=verbatim',
        '-F',
        '-',
        '--end-of-options',
        name,
        commit,
      ],
      message,
      true,
    );
    const { stdout } = await this.#git.run(['rev-parse', '--verify', `refs/tags/${name}`]);
    const oid = trimNewline(stdout);
    // Some versions of git, such as 2.39, exit with 0 and create an unsigned tag if ssh-keygen fails.
    if (SIGNATURE_END.test((await this.#git.run(['cat-file', 'tag', oid])).stdout)) return oid;
    await this.setRef(`refs/tags/${name}`, null);
    throw toCommitFault(stderr, true);
  }

  async refs(prefix: string): Promise<readonly { readonly name: string; readonly oid: string }[]> {
    const { stdout } = await this.#git.run(['for-each-ref', '--format=%(objectname) %(refname)', prefix]);
    return stdout.split('\n').flatMap((line) => {
      const [oid = '', ref] = line.split(' ');
      return ref === undefined ? [] : [{ name: ref.slice(prefix.length), oid }];
    });
  }

  async setRef(ref: string, oid: string | null): Promise<void> {
    await this.#git.run(oid === null ? ['update-ref', '-d', ref] : ['update-ref', ref, oid]);
  }

  async findBlobs(commits: readonly string[], path: string): Promise<readonly (string | null)[]> {
    const input = commits.map((commit) => `${commit}:${path}\n`).join('');
    const lines = (await this.#git.run(['cat-file', '--batch-check'], input)).stdout.split('\n');
    return commits.map((_, index) => /^([0-9a-f]{40}) blob /.exec(lines[index] ?? '')?.[1] ?? null);
  }

  async moveToBranch(name: string): Promise<void> {
    const { commit, branch } = await this.head();
    if (commit === null || branch === null)
      throw new Fault('CLONE_REFUSED', 'cannot move a commit: check out a branch first');
    const [ref, reason] = [`refs/heads/${name}`, `windlass: to ${name}`];
    await this.#git.run(['update-ref', '-m', reason, ref, commit, '0'.repeat(40)]);
    await this.#git.run(['symbolic-ref', '-m', reason, 'HEAD', ref]);
    await this.#git.run(['update-ref', '-m', reason, branch, `${commit}^`, commit]);
  }

  async fastForward(commit: string): Promise<boolean> {
    const args = ['merge', '--ff-only', '--quiet', '--no-autostash', '--no-overwrite-ignore', commit];
    return (await this.#git.tryRun(args)).exitCode === 0;
  }

  async #writeBlobs(files: readonly CloneFile[]): Promise<readonly (CloneFile & { readonly oid: string })[]> {
    const written: (CloneFile & { readonly oid: string })[] = [];
    for (const file of files) {
      await this.#refuseLinks(file.path);
      const { stdout } = await this.#git.run(['hash-object', '-w', '--stdin'], file.bytes);
      written.push({ ...file, oid: trimNewline(stdout) });
    }
    return written;
  }

  #replaceFile(path: string, bytes: Uint8Array): void {
    const { owner } = this.#system;
    const absolutePath = join(this.folder, path);
    const temporaryPath = `${absolutePath}.windlass-new`;
    withOwnerRights(owner, () => rmSync(temporaryPath, { force: true }));
    createFile(temporaryPath, bytes, owner);
    withOwnerRights(owner, () => renameSync(temporaryPath, absolutePath));
  }

  /** Rejects a path that contains a symlink, which could lead outside the clone. */
  async #refuseLinks(path: string): Promise<void> {
    const parts = path.split('/');
    for (let depth = 1; depth <= parts.length; depth++) {
      const part = parts.slice(0, depth).join('/');
      const stats = await lstat(join(this.folder, part)).catch(() => null);
      if (stats?.isSymbolicLink()) throw new Fault('CLONE_REFUSED', `cannot use ${path}: ${part} is a symbolic link`);
      if (stats === null) return;
    }
  }
}

const toLiteralPathspec = (path: string): string => `:(top,literal)${path}`;
