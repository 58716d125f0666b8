// Checks that the stacks in a new request exist, as far as the controller's lists and git history can tell.

import { listRequestTargets } from '../../core/spec/kinds/request.ts';
import { findClosestMatch, formatNameList } from '../../core/spec/suggest.ts';
import { decodeUtf8 } from '../../core/trust/policy/policy-file.ts';
import { parseRequestPath, readRequest } from '../../core/trust/request/request-file.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { Clone, FileChange } from '../../ports/clone.ts';
import type { StackSummary } from '../stacks/status.ts';
import { type ControllerInventory, listKnownStacks } from './known-archives.ts';

/** The files that can make a folder a stack, or give it another name. */
const STACK_FILE = /^(?!requests\/|trust\/)(?:(?:.*\/)?([^/]+)\/)?[^/]+\.ya?ml$/;
/** A file such as `stacks/shop.yaml` is a whole stack, named after the file. */
const SINGLE_FILE_STACK = /(?:^|\/)(?!(?:docker-compose|compose|stack|fleet)\.)([a-z0-9_-]+)\.ya?ml$/;
const MAX_FILES_READ = 10;
const MAX_REQUESTS_READ = 200;

export interface StackCheck {
  readonly stacks: readonly string[];
  /** The stacks that the checkout declares. */
  readonly declared: readonly string[];
  /** Set for a purge, whose stack is gone, and whose volumes may never have been deployed from git. */
  readonly mayBeGone: boolean;
  readonly allowsUnknown: boolean;
}

/** Throws UsageError for a stack that is known not to exist or looks misspelled, and otherwise returns warnings. */
export async function checkStacks(
  clone: Clone,
  commit: string,
  inventory: ControllerInventory | null,
  { stacks, declared, mayBeGone, allowsUnknown }: StackCheck,
): Promise<readonly string[]> {
  const listed = [...new Set([...listKnownStacks(inventory), ...declared])];
  // The request's schema reports a name that no stack can have.
  const unlisted = stacks.filter((stack) => /^[a-z0-9_-]+$/.test(stack) && !listed.includes(stack));
  const elsewhere = stacks.filter((stack) => stack.includes('@') && !listed.includes(stack));
  const [unknown] = elsewhere;
  if (unknown !== undefined && inventory?.isComplete && !mayBeGone && !allowsUnknown)
    throw new UsageError(
      `stack ${unknown} not found in ${inventory.origin}\n  known    ${formatNameList(listed) || 'no stacks'}\n  help     if the name is right, pass --allow-unknown`,
    );
  const warnings = elsewhere.map((stack) => `this clone cannot confirm that stack ${stack} exists`);
  if (unlisted.length === 0) return warnings;
  const history = await clone.history(commit, '');
  const paths = [...new Set(history.map(({ path }) => path))].filter((path) => STACK_FILE.test(path));
  const getFolder = (path: string): string | undefined => STACK_FILE.exec(path)?.[1];
  const folders = [...new Set(paths.flatMap((path) => getFolder(path) ?? []))];
  const getFileStack = (path: string): string | undefined => SINGLE_FILE_STACK.exec(path)?.[1];
  const inGit = [...new Set([...folders, ...paths.flatMap((path) => getFileStack(path) ?? [])])];
  for (const stack of unlisted.filter((name) => !inGit.includes(name))) {
    const closest = findClosestMatch(stack, [...listed, ...inGit]);
    const nearby = paths.filter(
      (path) => [undefined, closest].includes(getFolder(path)) || getFileStack(path) === closest,
    );
    if ((await isNamedIn(clone, history, nearby, stack)) || (await isRequestTarget(clone, history, stack))) continue;
    const problem = `stack ${stack} not found in git${inventory === null ? '' : ` or in ${inventory.origin}`}`;
    if (!allowsUnknown && (closest !== null || (inventory?.isComplete && !mayBeGone)))
      throw new UsageError(
        [
          `${problem}${closest === null ? '' : `; did you mean ${closest}?`}`,
          `  known    ${formatNameList(listed.length > 0 ? listed : inGit) || 'no stacks'}`,
          '  help     if the name is right, pass --allow-unknown',
        ].join('\n'),
      );
    warnings.push(`${problem}, so this clone cannot confirm that it exists`);
  }
  return warnings;
}

/**
 * Whether one of the files mentions the stack's name, since a file can name its stack differently from its folder. Of a
 * deleted file, the last version is read.
 */
async function isNamedIn(
  clone: Clone,
  history: readonly FileChange[],
  paths: readonly string[],
  stack: string,
): Promise<boolean> {
  for (const path of paths.slice(0, MAX_FILES_READ)) {
    const written = history.find((change) => change.path === path && change.oid !== null);
    const file = written && (await clone.file(written.commit, path));
    if (file && (decodeUtf8(file.bytes) ?? '').split(/[^\w-]+/).includes(stack)) return true;
  }
  return false;
}

/**
 * Whether an earlier request creates the stack. A clone, a move or a renaming restore creates a stack that git never
 * declares.
 */
async function isRequestTarget(clone: Clone, history: readonly FileChange[], stack: string): Promise<boolean> {
  const written = history.filter(({ path, oid }) => oid !== null && parseRequestPath(path) !== null);
  for (const { commit, path } of written.slice(0, MAX_REQUESTS_READ)) {
    const file = await clone.file(commit, path);
    const request = file && readRequest(path, file.bytes).file?.request;
    if (request && listRequestTargets(request).includes(stack)) return true;
  }
  return false;
}

/** Returns a commit of the repository that these stacks come from. A restored stack runs a revision that git does not have. */
export const findDeployedCommit = (stacks: readonly StackSummary[]): string | undefined =>
  stacks.flatMap(({ revision, restoredVersions }) => {
    const restored = revision && restoredVersions?.[revision];
    return (restored ? restored.commit : revision) ?? [];
  })[0];
