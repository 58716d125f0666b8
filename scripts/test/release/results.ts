// Keeps the result of each test file of the release suite, so that a later run can go on where this one ended.
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

export const RESULTS_FOLDER = '.vitest/release';

export interface FileResult {
  /** The digest of everything that can affect the file. The result holds only while that stays the same. */
  readonly inputs: string;
  readonly seconds: number;
  readonly passed: number;
  readonly skipped: number;
  /** The tests of a `*.sweep.*` file that only its own suite runs. They do not count as skipped. */
  readonly leftToCi: number;
  /** The message of each failure. The file has passed if there is none. */
  readonly failures: readonly string[];
  /** Whether an earlier run with the same inputs failed. */
  readonly hasFailedBefore: boolean;
}

const locate = (root: string, file: string): string => join(root, RESULTS_FOLDER, `${file}.json`);

/** Returns null if the file has no result for these inputs. One that a power cut has damaged counts as none. */
export function readResult(root: string, file: string, inputs: string): FileResult | null {
  try {
    const result: FileResult = JSON.parse(readFileSync(locate(root, file), 'utf8'));
    return result.inputs === inputs && Array.isArray(result.failures) ? result : null;
  } catch {
    return null;
  }
}

export function saveResult(root: string, file: string, result: FileResult): void {
  const path = locate(root, file);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(`${path}.new`, JSON.stringify(result, null, 2));
  renameSync(`${path}.new`, path);
}

export const removeResult = (root: string, file: string): void => rmSync(locate(root, file), { force: true });

export const hasPassed = (result: FileResult | null): result is FileResult => result?.failures.length === 0;
