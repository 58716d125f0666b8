// Where a stack's files live in the state directory.

import { join } from 'node:path';
import { isStrictlyWithin } from '../core/paths.ts';
import type { LoadedStack } from '../core/spec/loaded.ts';
import type { Desired } from '../core/state/desired.ts';
import type { FileToWrite } from '../ports/files.ts';

/** The largest file that is written into a project folder. */
export const MAX_PROJECT_FILE_BYTES = 50 * 1024 * 1024;

/** The parent of all project folders. A container that mounts a path below it was created from this state directory. */
export const getStacksDir = (stateDir: string): string => join(stateDir, 'stacks');
export const getTreeDir = (stateDir: string, stack: string): string => join(getStacksDir(stateDir), stack, 'tree');
/** Data that a restore replaced is kept beside the project folder, where no relative mount reaches it. */
export const getRetainedDir = (stateDir: string, stack: string): string =>
  `${getStacksDir(stateDir)}/${stack}/retained`;

/** Compose's project directory, relative to the repository root. */
export const getProjectPath = ({ layout }: LoadedStack): string =>
  layout.kind === 'app' ? `apps/${layout.app.name}` : layout.directory;

export const getProjectDir = (stateDir: string, stack: LoadedStack): string =>
  join(getTreeDir(stateDir, stack.name), getProjectPath(stack));

export function filesToWrite(stack: Pick<LoadedStack, 'files'>): readonly FileToWrite[] {
  return stack.files.flatMap(({ mode, ...entry }) => (mode === '160000' ? [] : [{ ...entry, mode }]));
}

/** `path` relative to `directory`, or null if it is outside. Both must be absolute and normalized. */
export function pathWithin(directory: string, path: string): string | null {
  if (path === directory) return '';
  return isStrictlyWithin(path, directory) ? path.slice(directory.length + 1).replace(/\/+$/, '') : null;
}

/** The stack without the oversized files that its model does not use. */
export const withoutOmittedFiles = (stack: LoadedStack, { omittedFiles }: Desired): LoadedStack =>
  omittedFiles ? { ...stack, files: stack.files.filter(({ path }) => !omittedFiles.includes(path)) } : stack;
