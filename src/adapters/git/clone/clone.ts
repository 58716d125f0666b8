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
import { isOid } from '../objects/object-reader.ts';
import { createStatusReader } from '../status/status-reader.ts';
import { parseTagListing, TAG_LISTING_FORMAT } from '../tag-listing.ts';
import { createFile, withOwnerRights } from './create-file.ts';
import { actAsOwner, findDotGit } from './owner.ts';
import { type BatchObject, CloneObjects, MAX_FILE_BYTES } from './read-objects.ts';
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
  const gitAtTop = openCloneGit(atTop);
  const shared = { git: gitAtTop, system: atTop, objects: new CloneObjects(gitAtTop), walks: new Map() };
  return new GitClone({ folder: top, gitDir, isShallow: shallow === 'true' }, shared);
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

/** What a clone shares with the views that `at` returns. */
interface SharedParts {
  readonly git: CloneGit;
  readonly system: CloneOptions;
  readonly objects: CloneObjects;
  /** The output of earlier walks through the history, by git's arguments. */
  readonly walks: Map<string, readonly string[]>;
}

class GitClone implements Clone {
  readonly folder: string;
  readonly isShallow: boolean;
  readonly status: StatusReader;
  readonly #gitDir: string;
  readonly #view: CloneLocation['view'];
  readonly #git: CloneGit;
  readonly #system: CloneOptions;
  readonly #shared: SharedParts;

  constructor(location: CloneLocation, shared: SharedParts) {
    this.folder = location.folder;
    this.isShallow = location.isShallow;
    this.status = createStatusReader(shared.system);
    this.#gitDir = location.gitDir;
    this.#view = location.view;
    this.#git = shared.git;
    this.#system = shared.system;
    this.#shared = shared;
  }

  async at(commit: string, others: readonly string[] = []): Promise<Clone> {
    const isShallow = await this.#isStillShallow();
    const location = { folder: this.folder, gitDir: this.#gitDir, isShallow, view: { commit, others } };
    return new GitClone(location, this.#shared);
  }

  remote(name?: string): Promise<CloneRemote | null> {
    return openRemote({ git: this.#git, system: this.#system, isShallow: () => this.#isStillShallow() }, name);
  }

  async head(): Promise<CloneHead> {
    if (this.#view) return { commit: this.#view.commit, branch: null, isBusy: false };
    const [{ exitCode, stdout }, ...busy] = await Promise.all([
      this.#git.tryRun(['rev-parse', 'HEAD^{commit}', '--symbolic-full-name', 'HEAD', '--']),
      ...IN_PROGRESS_MARKERS.map((name) => lstat(join(this.#gitDir, name)).catch(() => null)),
    ]);
    const [commit = null, ref = ''] = exitCode === 0 ? stdout.split('\n') : [];
    return {
      commit,
      // rev-parse names no branch before the first commit, nor if a tag is called HEAD.
      branch: ref.startsWith('refs/heads/') ? ref : await this.#git.find(['symbolic-ref', '--quiet', 'HEAD']),
      isBusy: busy.some((marker) => marker !== null),
    };
  }

  async file(commit: string, path: string): Promise<CloneFile | null> {
    return (await this.#shared.objects.readFiles(commit, path)).find((file) => file.path === path) ?? null;
  }

  files(commit: string, folder: string): Promise<readonly CloneFile[]> {
    return this.#shared.objects.readFiles(commit, `${folder}/`);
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

  listFileCommits(path: string): Promise<readonly string[]> {
    return this.#walk(['rev-list', '-10'], [this.#view?.commit ?? 'HEAD'], [path]);
  }

  async history(commit: string, folder: string): Promise<readonly FileChange[]> {
    const command = [...FOLDER_HISTORY_ARGUMENTS, `--max-count=${MAX_STATEMENTS}`];
    return parseFolderHistory(await this.#walk(command, [commit], [folder]));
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
    const tips = [...new Set([commit, ...(this.#view?.others ?? [])])];
    const [commits, tags] = await Promise.all([
      this.#walk(['rev-list', `--max-count=${MAX_STATEMENTS}`, `--grep=${TRAILER}`], tips),
      this.#git.run([
        'for-each-ref',
        TAG_LISTING_FORMAT,
        `--count=${MAX_STATEMENTS}`,
        '--sort=-creatordate',
        'refs/tags/windlass/',
      ]),
    ]);
    const listedTags = new Map(parseTagListing(tags.stdout.split('\n')).map((tag) => [tag.oid, tag]));
    const objects = await this.#shared.objects.readStatements([...listedTags.keys(), ...commits]);
    return objects.filter(isCommitOrTag).map((object) => ({ ...object, ...listedTags.get(object.oid) }));
  }

  async object(oid: string): Promise<CloneObject | null> {
    const object = await this.#shared.objects.readObject(oid);
    return object && isCommitOrTag(object) ? object : null;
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
    const tag = await this.#shared.objects.readObject(`refs/tags/${name}`);
    // Some versions of git, such as 2.39, exit with 0 and create an unsigned tag if ssh-keygen fails.
    if (tag?.type === 'tag' && SIGNATURE_END.test(Buffer.from(tag.bytes).toString())) return tag.oid;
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

  /** A fetch may have completed the history since this clone was opened. */
  async #isStillShallow(): Promise<boolean> {
    return this.isShallow && (await this.#git.find(['rev-parse', '--is-shallow-repository'])) === 'true';
  }

  /**
   * Returns the lines that a git command prints about the history of `tips`. A commit's ID covers all its ancestors, so
   * the result for IDs cannot become stale, unless the clone is shallow and lacks some of those ancestors.
   */
  async #walk(
    command: readonly string[],
    tips: readonly string[],
    paths: readonly string[] = [],
  ): Promise<readonly string[]> {
    const { walks } = this.#shared;
    const args = [...command, '--end-of-options', ...tips, '--', ...paths.map(toLiteralPathspec)];
    const key = JSON.stringify(args);
    const lines = walks.get(key) ?? (await this.#git.run(args)).stdout.split('\n').filter((line) => line !== '');
    if (!this.isShallow && tips.every(isOid)) walks.set(key, lines);
    return lines;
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
