// Tells whether two commits differ in nothing that is deployed, but only in request files and policy versions.
import { ignoreCodes } from '../../core/fault.ts';
import { MAX_TEXT_BYTES } from '../../core/spec/yaml.ts';
import { parsePolicyPath } from '../../core/trust/policy/policy-file.ts';
import { parseRequestPath, readRequest } from '../../core/trust/request/request-file.ts';
import type { Source } from '../../ports/source.ts';

const MAX_CHANGED_FILES = 200;

type Entry = Awaited<ReturnType<Source['list']>>['entries'][number];

/** Lists the files that were removed and added between two commits. A changed file is in both lists. */
async function compareCommits(
  source: Source,
  before: string,
  after: string,
): Promise<Record<'removed' | 'added', Entry[]>> {
  const [old, current] = [(await source.list(before)).entries, (await source.list(after)).entries];
  const toKey = ({ mode, oid, path }: Entry): string => `${mode} ${oid} ${path}`;
  const subtract = (entries: readonly Entry[], others: readonly Entry[]): Entry[] => {
    const keys = new Set(others.map(toKey));
    return entries.filter((entry) => !keys.has(toKey(entry)));
  };
  return { removed: subtract(old, current), added: subtract(current, old) };
}

/** Whether all the files are requests. The content decides, because a Compose file could have the name of a request. */
async function areRequests(source: Source, entries: readonly Entry[]): Promise<boolean> {
  if (entries.length > MAX_CHANGED_FILES) return false;
  for (const { path, mode, oid } of entries) {
    if (parseRequestPath(path) === null || !mode.startsWith('100')) return false;
    const bytes = await source.blob(oid, MAX_TEXT_BYTES).catch(ignoreCodes('GIT_TOO_LARGE'));
    if (!bytes || readRequest(path, bytes).file === null) return false;
  }
  return true;
}

export async function deploysTheSame(source: Source, before: string, after: string): Promise<boolean> {
  const { removed, added } = await compareCommits(source, before, after);
  return areRequests(
    source,
    [...removed, ...added].filter(({ path }) => parsePolicyPath(path) === null),
  );
}

export async function onlyAddsRequests(source: Source, before: string, after: string): Promise<boolean> {
  const { removed, added } = await compareCommits(source, before, after);
  return removed.length === 0 && areRequests(source, added);
}
