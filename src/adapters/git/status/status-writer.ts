// Signs the status document and force-pushes it as a commit without a parent, so that no history accumulates.
// It works in a temporary repository, and therefore never holds a lock that a fetch needs.

import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { hasWording } from '../../../core/wording.ts';
import type { StatusWriter } from '../../../ports/status-ref.ts';
import type { SigningKey } from '../../archive/signing.ts';
import { ScratchFolders } from '../../files/scratch-folders.ts';
import { ProcessError, type Run } from '../../process/run.ts';
import { Remote } from '../fetch/remote.ts';
import { buildMirrorCommand, buildPushArguments, type Credentials } from '../git-command.ts';
import { toFetchFault, toGitProcessFault } from '../git-fault.ts';
import { GIT_WORDINGS } from '../git-wordings.ts';
import { parseAddress } from '../source-address.ts';
import { computeFingerprint, DOCUMENT_FILE, SIGNATURE_FILE, signStatus } from './signed-files.ts';

const GIT_MS = 30_000;
const MAX_ATTEMPTS = 3;
const MAX_OUTPUT_BYTES = 1024 * 1024;

export interface StatusWriterOptions {
  readonly url: string;
  /** The temporary repositories are created here. */
  readonly scratchDir: string;
  readonly run: Run;
  readonly key: () => SigningKey;
  readonly credentials: () => Promise<Credentials>;
  readonly network: Readonly<Record<string, string>>;
}

export function createStatusWriter({
  url,
  scratchDir,
  run,
  key,
  credentials,
  network,
}: StatusWriterOptions): StatusWriter {
  async function push(ref: string, bytes: Uint8Array, dryRun: boolean, signal: AbortSignal, to = url): Promise<void> {
    const address = parseAddress(to);
    if (address.kind === 'local') await requireOwnRepository(address.path);
    const { directory: gitDir, dispose } = await new ScratchFolders(scratchDir).create();
    const limits = { deadlineMs: GIT_MS, maxOutputBytes: MAX_OUTPUT_BYTES, signal };
    const runLocally = async (args: readonly string[], input: Uint8Array | string = ''): Promise<void> => {
      const { exitCode, stderr } = await run({ ...buildMirrorCommand(gitDir, args), ...limits, input });
      if (exitCode !== 0) throw new Fault('FILES_FAILED', `git ${args[0]} failed in ${gitDir}: ${stderr.trim()}`);
    };
    try {
      await runLocally(['init', '--quiet', '--bare', '--template=']);
      await runLocally(['fast-import', '--quiet'], buildImportStream(ref, bytes, signStatus(key(), bytes)));
      const remote = new Remote({ address, mirrorDir: gitDir, run, credentials, network });
      for (let attempt = 1; ; attempt++) {
        const { exitCode, stderr } = await remote.run(
          (target) => buildPushArguments(gitDir, target, ref, dryRun),
          limits,
        );
        if (exitCode === 0) return;
        if (attempt < MAX_ATTEMPTS && hasWording(GIT_WORDINGS.lostRace, stderr)) continue;
        const { code, data } = toFetchFault('', stderr);
        throw new Fault(code, `the push to ${ref} failed (git: ${data['said']})`);
      }
    } catch (error) {
      throw error instanceof ProcessError ? toGitProcessFault(ref, error) : error;
    } finally {
      await dispose();
    }
  }
  return {
    fingerprint: () => computeFingerprint(key().publicKey),
    publish: (ref, bytes, signal, folder) => push(ref, bytes, false, signal, folder),
    probe: (ref, signal) => push(ref, new Uint8Array(), true, signal),
  };
}

/**
 * Throws if a local repository belongs to another user. A push to it would run that user's hooks with the controller's
 * rights, and leave files that the user cannot write.
 */
async function requireOwnRepository(path: string): Promise<void> {
  for (const folder of [path, join(path, '.git'), `${path}.git`]) {
    const owner = (await stat(folder).catch(() => null))?.uid;
    if (owner !== undefined && owner !== process.getuid?.())
      throw new Fault('GIT_AUTH', `${folder} belongs to another user; run as that user, or use an ssh:// URL for it`);
  }
}

function buildImportStream(ref: string, document: Uint8Array, signature: string): Uint8Array {
  const data = (content: Uint8Array): Uint8Array[] => [
    Buffer.from(`data ${content.length}\n`),
    content,
    Buffer.from('\n'),
  ];
  return Buffer.concat([
    Buffer.from(`commit ${ref}\ncommitter Windlass <windlass@localhost> ${Math.floor(Date.now() / 1000)} +0000\n`),
    ...data(Buffer.from('Publish the controller status\n')),
    Buffer.from(`M 100644 inline ${DOCUMENT_FILE}\n`),
    ...data(document),
    Buffer.from(`M 100644 inline ${SIGNATURE_FILE}\n`),
    ...data(Buffer.from(signature)),
  ]);
}
