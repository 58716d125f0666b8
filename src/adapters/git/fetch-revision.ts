// Fetches any commit, branch or tag of the source into a temporary mirror, which no other process reads.
import { join } from 'node:path';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { FetchedRevision } from '../../ports/pull-request-mirror.ts';
import { ScratchFolders } from '../files/scratch-folders.ts';
import { DEFAULT_SOURCE_LIMITS } from './git-source.ts';
import { isOid } from './objects/object-reader.ts';
import { GitPullRequestMirror, type PullRequestMirrorOptions } from './pull-request-mirror.ts';
import { parseRef } from './source-address.ts';

const MAX_TAG_DEPTH = 5;

export async function fetchRevision(
  options: Omit<PullRequestMirrorOptions, 'mirrorDir'>,
  scratchDir: string,
  name: string,
  signal: AbortSignal,
): Promise<FetchedRevision | null> {
  const { directory, dispose } = await new ScratchFolders(scratchDir).create({ isLongLived: true });
  const mirrorDir = join(directory, 'revision.git');
  const mirror = new GitPullRequestMirror({ ...options, mirrorDir, maxFetchBytes: DEFAULT_SOURCE_LIMITS.fetchBytes });
  const close = (): Promise<void> => mirror.close().finally(dispose);
  let commit: string | null = null;
  try {
    commit = await fetchCommit(mirror, name, signal);
    return commit === null ? null : { commit, source: mirror.source, close };
  } finally {
    if (commit === null) await close();
  }
}

async function fetchCommit(mirror: GitPullRequestMirror, name: string, signal: AbortSignal): Promise<string | null> {
  const [wanted, other] = isOid(name) ? [name] : await mirror.findRefs(listCandidates(name), signal);
  if (wanted === undefined) return null;
  if (other !== undefined) throw new Fault('USAGE', `${name} can mean ${wanted} or ${other}; give the full name`);
  let oid = await mirror.fetchObject(wanted, signal).catch(ignoreCodes('GIT_REF_MISSING', 'GIT_OBJECT_MISSING'));
  for (let depth = 0; oid !== null && depth <= MAX_TAG_DEPTH; depth++) {
    const { type, bytes } = await mirror.source.object(oid);
    if (type === 'commit') return oid;
    oid = /^object ([0-9a-f]{40})\n/.exec(Buffer.from(bytes).toString('latin1', 0, 60))?.[1] ?? null;
  }
  return null;
}

/** Throws USAGE for an invalid name. */
function listCandidates(name: string): readonly string[] {
  if (name === 'HEAD' || parseRef(name) === name) return [name];
  return ['refs/heads/', 'refs/tags/', 'refs/remotes/', 'refs/'].map((prefix) => prefix + name);
}
