// Tests the answers of `windlass setup` with the controller's own adapters, before anything is written.

import { mkdtemp, readFile, rm, rmdir, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { probeRemoteStore } from '../../adapters/archive/probe-remote-store.ts';
import { RealClock } from '../../adapters/clock/real-clock.ts';
import { pathExists } from '../../adapters/files/disk-calls.ts';
import { getErrnoCode } from '../../adapters/files/errno.ts';
import { readSmallFile } from '../../adapters/files/small-file.ts';
import { assertDurable, findExistingParent } from '../../adapters/files/volatile-paths.ts';
import { detectForge } from '../../adapters/forge/detect.ts';
import { actAsOwner } from '../../adapters/git/clone/owner.ts';
import { openCloneGit } from '../../adapters/git/clone/run-git.ts';
import { sendNotification } from '../../adapters/notify/send.ts';
import { redactor } from '../../adapters/process/redact.ts';
import { run } from '../../adapters/process/run.ts';
import { encryptWithAge } from '../../adapters/vault/age.ts';
import { openAgeIdentity } from '../../adapters/vault/identity.ts';
import { decryptKit } from '../../adapters/vault/kit-file.ts';
import type { CheckoutPosition, FoundInstallation, SetupHost } from '../../app/setup/setup-host.ts';
import { createTestMessage } from '../../app/system/test-receivers.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { findPublicForgeKind, parseRemote } from '../../core/forge/address.ts';
import { getStatusRef } from '../../core/published/document.ts';
import { redirectPaths } from '../../core/self-backup/relocate.ts';
import type { Draft } from '../../core/setup/draft.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { parseListenAddress } from '../../core/spec/listen-address.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { Clone } from '../../ports/clone.ts';
import { probeServer } from '../../server/probe.ts';
import { openStatusWriter } from '../dependencies.ts';
import { openConfiguredForge } from '../forge.ts';
import { parseArchives } from '../settings/archives.ts';
import { parseConfigText } from '../settings/config-file.ts';
import { parseForge } from '../settings/load.ts';
import { parseReceivers } from '../settings/notify.ts';
import { parseAccess, resolveSource } from '../settings/source.ts';
import { parseStatus } from '../settings/status.ts';
import { openConfiguredSource } from '../source.ts';

type AnswerTests = Pick<
  SetupHost,
  | 'testSource'
  | 'detectForge'
  | 'testForge'
  | 'testStatus'
  | 'testAddress'
  | 'testReceiver'
  | 'testReplica'
  | 'testKit'
  | 'opensKit'
>;

export function createAnswerTests(found: FoundInstallation, clone: Clone | null, signal: AbortSignal): AnswerTests {
  const { stateDir, workDir } = found;

  /**
   * Calls `use` with the draft's settings. The files that setup has yet to write, such as tokens, are put in a private
   * temporary folder, and the settings point there.
   */
  async function withStaged<T>(draft: Draft, use: (config: Controller, scratch: string) => Promise<T>): Promise<T> {
    const scratch = await mkdtemp(join(tmpdir(), 'windlass-'));
    try {
      const locate = (path: string): string => (draft.files.has(path) ? join(scratch, basename(path)) : path);
      for (const [path, content] of draft.files) await writeFile(locate(path), content, { mode: 0o600 });
      return await use(redirectPaths(await parseConfigText(draft.path, draft.text), workDir, locate), scratch);
    } finally {
      await rm(scratch, { recursive: true, force: true });
    }
  }

  async function testFolder(folder: string): Promise<void> {
    await assertDurable(folder, stateDir);
    await mkdtemp(join(await findExistingParent(folder), '.windlass-')).then(rmdir, (error: unknown) => {
      throw new UsageError(`cannot write to ${folder}: ${getErrnoCode(error)}`);
    });
  }

  return {
    testSource: (draft, head) =>
      withStaged(draft, async ({ sources: [declared] = [] }, scratch): Promise<CheckoutPosition> => {
        const spec = resolveSource('main', declared?.url ?? '', declared?.ref, false);
        const access = { knownHostsFile: join(stateDir, 'git/known_hosts'), ...parseAccess(declared).access };
        const { source, close } = openConfiguredSource(
          { stateDir, source: spec, access },
          scratch,
          new RealClock(),
          null,
          '',
        );
        try {
          if (head === null || clone === null) return await source.fetch().then(() => ({ position: 'level' }));
          const tip = await source.fetch().catch(ignoreCodes('GIT_REF_MISSING'));
          if (tip === head) return { position: 'level' };
          if (tip === null || (await clone.descends(head, tip)))
            return { position: 'ahead', unpushed: await listCommits(clone, tip === null ? head : `${tip}..${head}`) };
          const isBehind = await source.descends(tip, head).catch(ignoreCodes('GIT_OBJECT_MISSING'));
          return { position: isBehind ? 'behind' : 'diverged' };
        } finally {
          await close();
        }
      }),

    async detectForge({ config }) {
      const { url, forge, caFile } = config.sources![0]!;
      const known = findPublicForgeKind(forge?.url ?? parseRemote(url)?.origin ?? '');
      return known ?? (await detectForge(url, forge?.url, { env: process.env, caFile }))?.kind ?? null;
    },

    testForge: (draft) =>
      withStaged(draft, async ({ sources: [declared] = [] }) => {
        const forge = await openConfiguredForge(parseForge(declared).forge!, declared?.caFile, new RealClock());
        if ((await forge.checkAccess(signal)).canWrite === false)
          throw new Fault('FORGE_DENIED', `the token's user can read ${forge.repository}, but may not write to it`);
      }),

    testStatus: (draft) =>
      withStaged(draft, async ({ sources: [declared] = [] }, scratch) => {
        const source = resolveSource('main', declared?.url ?? '', declared?.ref, false);
        const access = { knownHostsFile: join(stateDir, 'git/known_hosts'), ...parseAccess(declared).access };
        const { statusWriter } = openStatusWriter({ source, access, ...parseStatus(declared) }, scratch);
        await statusWriter!.probe(getStatusRef(null), signal);
      }),

    async testAddress(text, former = '') {
      const listen = parseListenAddress(text);
      if (listen === null || 'path' in listen || listen.port === 0)
        throw new UsageError(`--dashboard takes PORT, HOST:PORT or none, not ${text}`);
      await probeServer({ listen }, parseListenAddress(former), { hide: () => {}, readFile: readSmallFile });
    },

    testReceiver: (draft, name) =>
      withStaged(draft, async (config) => {
        const receiver = parseReceivers(config).receivers!.find((candidate) => candidate.name === name)!;
        const nowMs = Date.now();
        const message = createTestMessage(name, nowMs, '`windlass setup`');
        const result = await sendNotification(receiver, message, { env: process.env, nowMs, signal });
        const problem = result.outcome === 'delivered' ? result.warning : result.detail;
        if (problem) throw new Fault('SETUP_FAILED', `the test message was not delivered: ${problem}`);
      }),

    testReplica: (draft, name) =>
      withStaged(draft, async (config) => {
        const { place } = parseArchives(config).archives!.replicas!.find((candidate) => candidate.name === name)!;
        if (place.kind === 'dir') return await testFolder(place.directory!);
        const [key, file] = [process.env['WINDLASS_AGE_KEY'] || undefined, config.vault?.identityFile];
        const identity = openAgeIdentity({ directory: stateDir, key, file, redactor });
        const secret = (): Promise<never> => Promise.reject(new Error('setup writes no secret references'));
        await probeRemoteStore(place, { identity, recipients: [], redactor, secret, env: process.env });
      }),

    async testKit(path, recipients) {
      if (path !== found.kitPath && (await pathExists(path)))
        throw new UsageError(`${path} already exists and is not the last recovery kit; name another file with --kit`);
      await testFolder(dirname(path));
      if (recipients.length > 0) await encryptWithAge(recipients, '');
    },

    async opensKit(passphrase) {
      const { kitPath } = found;
      if (kitPath === null) return false;
      const keys = { askPassphrase: async () => passphrase, identity: undefined };
      const kit = await readFile(kitPath, 'utf8').catch(() => '');
      return (await decryptKit(kit, kitPath, keys).catch(ignoreCodes('KIT_INVALID', 'KIT_KEY_WRONG'))) !== null;
    },
  };
}

async function listCommits({ folder }: Clone, range: string): Promise<readonly string[]> {
  const { stdout } = await openCloneGit(await actAsOwner({ folder, run, env: process.env })).run([
    'rev-list',
    '--oneline',
    range,
    '--',
  ]);
  return stdout.trimEnd().split('\n');
}
