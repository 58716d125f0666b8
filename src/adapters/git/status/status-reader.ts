// Fetches the controller's signed status document into the operator's clone, with their own remote and credentials. The
// fingerprints of the trusted (pinned) signing keys live in the clone's git configuration, which no push can change.
//
// Git cannot limit the size of a fetch, so the document's size is checked afterwards. Only a timeout bounds the
// download.

import { MAX_STATUS_BYTES } from '../../../core/published/document.ts';
import { hasWording } from '../../../core/wording.ts';
import type { FetchedStatus, StatusReader } from '../../../ports/status-ref.ts';
import { ProcessError } from '../../process/run.ts';
import { describeRemote } from '../clone/remote.ts';
import { type CloneOptions, openCloneGit } from '../clone/run-git.ts';
import { GIT_WORDINGS } from '../git-wordings.ts';
import { DOCUMENT_FILE, identifySigner, SIGNATURE_FILE } from './signed-files.ts';

const FETCH_MS = 30_000;
const MAX_SIGNATURE_BYTES = 1024;
const KEY_VARIABLE = 'WINDLASS_STATUS_KEY';
/** Fetching needs the operator's proxy, ssh and credential settings, but not Windlass's secrets or another repository. */
const WITHHELD_VARIABLES = /^(WINDLASS_|GIT_(DIR|WORK_TREE|COMMON_DIR|INDEX_FILE|OBJECT_DIRECTORY|NAMESPACE)$)/;

const configKey = (ref: string, name: string): string => `windlass.${ref}.${name}`;

export function createStatusReader({ folder, run, env }: CloneOptions): StatusReader {
  const git = openCloneGit({ folder, run, env });
  const readConfig = async (key: string): Promise<readonly string[]> =>
    (await git.find(['config', '--get-all', key]))?.split('\n') ?? [];

  async function findRemote(): Promise<string | null> {
    const remotes = (await git.run(['remote'])).stdout.split('\n').filter((name) => name !== '');
    return remotes.includes('origin') ? 'origin' : (remotes[0] ?? null);
  }

  /** Returns null after a successful fetch. */
  async function download(target: string, ref: string, localRef: string): Promise<FetchedStatus | null> {
    const remote = describeRemote(target);
    const inherited = Object.entries(env).flatMap(([name, value]) =>
      value === undefined || WITHHELD_VARIABLES.test(name) ? [] : [[name, value]],
    );
    try {
      const { exitCode, stderr } = await run({
        program: 'git',
        args: [
          ...['-c', 'core.hooksPath=/dev/null', '-c', 'gc.auto=0', '-c', 'maintenance.auto=false', 'fetch', '--quiet'],
          ...['--no-tags', '--no-prune', '--no-recurse-submodules', '--no-write-fetch-head', '--refmap='],
          ...['--end-of-options', target, `+${ref}:${localRef}`],
        ],
        cwd: folder,
        env: { ...Object.fromEntries(inherited), LC_ALL: 'C', GIT_TERMINAL_PROMPT: '0' },
        deadlineMs: FETCH_MS,
        maxOutputBytes: 1024 * 1024,
      });
      if (exitCode === 0) return null;
      if (hasWording(GIT_WORDINGS.noRemoteRef, stderr))
        return { kind: 'not-published', detail: `${remote} has no ${ref}` };
      return { kind: 'unreachable', detail: `cannot fetch from ${remote}: ${stderr.trim().split('\n')[0] ?? ''}` };
    } catch (error) {
      if (!(error instanceof ProcessError)) throw error;
      return { kind: 'unreachable', detail: `cannot fetch from ${remote}: ${error.message}` };
    }
  }

  async function readFiles(ref: string): Promise<FetchedStatus> {
    const listing = await git.tryRun(['ls-tree', '--long', ref, '--', DOCUMENT_FILE, SIGNATURE_FILE]);
    const entries = [...listing.stdout.matchAll(/^100644 blob ([0-9a-f]{40}) +(\d+)\t(.+)$/gm)];
    const [document, signature] = [DOCUMENT_FILE, SIGNATURE_FILE].map((name) => entries.find((row) => row[3] === name));
    if (!document || !signature) return { kind: 'malformed', detail: `it lacks ${DOCUMENT_FILE} or ${SIGNATURE_FILE}` };
    if (Number(document[2]) > MAX_STATUS_BYTES || Number(signature[2]) > MAX_SIGNATURE_BYTES)
      return { kind: 'oversized', detail: `it exceeds the limit of ${MAX_STATUS_BYTES / 1024 / 1024} MiB` };
    const readBlob = async (oid = ''): Promise<Uint8Array> => (await git.readBytes(['cat-file', 'blob', oid])).stdout;
    return {
      kind: 'fetched',
      bytes: await readBlob(document[1]),
      signature: Buffer.from(await readBlob(signature[1])).toString('utf8'),
    };
  }

  return {
    async fetch(ref, wanted) {
      const remote = wanted ?? (await findRemote());
      // Without a remote, the status ref is read from the clone itself, because a controller can follow this very
      // repository by its path and publish there.
      if (remote === null)
        return (await git.find(['rev-parse', '--quiet', '--verify', ref])) === null
          ? { kind: 'no-remote', detail: 'this clone has no remote' }
          : readFiles(ref);
      const localRef = ref.replace('/status/', '/fetched-status/');
      const failure = await download(remote, ref, localRef);
      if (failure === null) return readFiles(localRef);
      const isOwn = failure.kind === 'not-published' && (await git.find(['rev-parse', '--quiet', '--verify', ref]));
      return isOwn ? readFiles(ref) : failure;
    },
    identifySigner,
    async listPinnedKeys(ref) {
      const given = (env[KEY_VARIABLE] ?? '').split(/[\s,]+/).filter((key) => key !== '');
      return given.length > 0 ? given : readConfig(configKey(ref, 'key'));
    },
    async readSequence(ref, key) {
      const seen = (await readConfig(configKey(ref, 'seen'))).find((line) => line.startsWith(`${key} `));
      return Number(seen?.slice(key.length)) || 0;
    },
    async remember(ref, key, sequence, { pin }) {
      if (pin) await git.run(['config', '--local', '--replace-all', configKey(ref, 'key'), key]);
      const sameKey = `^${key.replaceAll('+', '[+]')} `;
      // A failure is ignored, because another command may hold the lock on git's configuration. The next reading of the
      // status stores a sequence number that is no lower.
      await git.tryRun(['config', '--local', '--replace-all', configKey(ref, 'seen'), `${key} ${sequence}`, sameKey]);
    },
  };
}
