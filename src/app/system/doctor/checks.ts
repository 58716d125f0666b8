// The individual checks of `windlass doctor`.

import { access, constants, statfs } from 'node:fs/promises';
import { toSafeLine } from '../../../core/escape-text.ts';
import { Fault } from '../../../core/fault.ts';
import { isCleanupDue } from '../../../core/hook/run-state.ts';
import { plural } from '../../../core/plural.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import { getTrustHelp } from '../../../core/trust/authorisation-codes.ts';
import type { ListedArchive } from '../../../operations/archive/catalog.ts';
import { probeStore } from '../../../operations/archive/store-presence.ts';
import type { OperationContext } from '../../../operations/context.ts';
import { describeRequestWait, describeRestoreWait } from '../../../operations/guards/request-waits.ts';
import type { ArchiveBackend } from '../../../ports/archive-backend.ts';
import type { ArchiveStore } from '../../../ports/archive-store.ts';
import { listChangedStacks } from '../../../state/request-subjects.ts';
import { listUnfinishedRestores } from '../../../state/unfinished-restores.ts';
import { findDeniedTip } from '../../trust/denied-tip.ts';
import { loadTrust } from '../../trust/status.ts';
import { findController } from '../controller-link.ts';
import { listLocks } from '../locks.ts';
import { CheckFailure } from './check-result.ts';

const MIN_FREE_BYTES = 1024 ** 3;
const MIN_COMPOSE_VERSION: readonly [number, number] = [2, 40];
/** From 2.40.2 on, Compose refuses to build with an older plugin. */
const MIN_BUILDX_VERSION = '0.17.0';
const BUILDX_HELP = `install the Docker buildx plugin, version ${MIN_BUILDX_VERSION} or newer; Debian's docker-buildx must be removed before Docker's docker-buildx-plugin is installed`;
/** A commit dated further ahead than this means that the local clock or the committer's clock is wrong. */
const MAX_CLOCK_SKEW_MS = 5 * 60_000;
/** Windlass did not exist before this date, so an earlier time means that the clock was never set. */
const EARLIEST_VALID_TIME_MS = Date.UTC(2025, 0, 1);

interface StoreTarget {
  readonly name: string;
  readonly store: ArchiveStore;
  readonly replica: string | undefined;
}

/** Lists the main store, without its fallback to replicas, and then each replica. */
export function listStores({ deps: { archives } }: OperationContext): readonly StoreTarget[] {
  if (!archives) return [];
  const replicas = (archives.replicas ?? []).map(({ name, store }) => ({
    name: `replica ${name}`,
    store,
    replica: name,
  }));
  return [{ name: 'archives', store: archives.own ?? archives.store, replica: undefined }, ...replicas];
}

const MAX_IDS_SHOWN = 5;

/** Each check returns a description of what it found, or throws if it fails. */
export const doctorChecks = {
  /**
   * Tests the connection, credentials and read access. Then reads all manifests and
   * reports damage that earlier verifications found. It reads no blobs.
   */
  async store({ store, replica }: StoreTarget, list: () => Promise<readonly ListedArchive[]>): Promise<string> {
    await probeStore(store);
    const free = await store.freeBytes();
    if (free !== null && free < MIN_FREE_BYTES)
      throw new Fault('ARCHIVE_NO_SPACE', `reachable, but only ${Math.round(free / 2 ** 20)} MiB are free`);
    const listed = await list();
    const describeProblem = (ids: readonly string[], problem: string): readonly string[] => {
      const more = ids.length > MAX_IDS_SHOWN ? ` and ${ids.length - MAX_IDS_SHOWN} more` : '';
      const shown = ids.slice(0, MAX_IDS_SHOWN).map((id) => id.slice(0, 12));
      return ids.length === 0 ? [] : [`${plural(ids.length, 'archive')} ${problem}: ${shown.join(', ')}${more}`];
    };
    const unreadable = listed.flatMap(({ listed: { kind, id } }) => (kind === 'damaged' ? [id] : []));
    const damaged = listed.flatMap(({ listed: { kind, id }, damagedAtMs }) =>
      kind !== 'damaged' && damagedAtMs !== null ? [id] : [],
    );
    const problems = [
      ...describeProblem(unreadable, 'cannot be read'),
      ...describeProblem(damaged, 'found to be damaged'),
    ];
    const storeFlag = replica === undefined ? '' : ` --store ${replica}`;
    if (problems.length > 0)
      throw new CheckFailure(
        `reachable, but ${problems.join('; ')}`,
        unreadable.length > 0
          ? `run \`windlass backups list${storeFlag}\` for the cause; pruning is blocked until these archives are repaired or deleted with \`windlass backups remove ID${storeFlag}\``
          : `repair them from another store with \`windlass backups replicate\` and check them with \`windlass backups verify ID${storeFlag}\`, or delete them with \`windlass backups remove ID${storeFlag}\``,
      );
    return free === null ? 'reachable' : `reachable, ${Math.round(free / 2 ** 30)} GiB free`;
  },

  async repository(repository: NonNullable<ArchiveBackend['repository']>, signal: AbortSignal): Promise<string> {
    const id = await repository.readId(signal);
    return id === null
      ? 'no repository yet; the first backup creates it'
      : `repository ${id.slice(0, 12)} is accessible`;
  },

  async state({ deps }: OperationContext): Promise<string> {
    const { stateDir } = deps.settings;
    await access(stateDir, constants.R_OK | constants.W_OK);
    const stats = await statfs(stateDir);
    const free = stats.bavail * stats.bsize;
    if (free < MIN_FREE_BYTES) throw new CheckFailure(`only ${Math.round(free / 2 ** 20)} MiB are free in ${stateDir}`);
    return `${stateDir}, ${Math.round(free / 2 ** 30)} GiB free`;
  },

  async compose({ deps }: OperationContext): Promise<string> {
    const composeVersion = await deps.engine.composeVersion();
    const [major = 0, minor = 0] = composeVersion.replace(/^v/, '').split('.').map(Number);
    const [minMajor, minMinor] = MIN_COMPOSE_VERSION;
    if (major < minMajor || (major === minMajor && minor < minMinor))
      throw new CheckFailure(`Compose ${composeVersion} is older than ${MIN_COMPOSE_VERSION.join('.')}`);
    return composeVersion;
  },

  /** A missing plugin is no failure, because many hosts build nothing and the classic builder still works. */
  async buildx({ deps }: OperationContext, signal: AbortSignal): Promise<string> {
    const version = await deps.engine.buildxVersion(signal).catch((error: unknown) => {
      throw error instanceof Fault && error.code === 'BUILD_FAILED'
        ? new CheckFailure(error.message, BUILDX_HELP)
        : error;
    });
    if (version === null)
      return 'not installed: builds use the classic builder, which lacks BuildKit features such as `RUN --mount`';
    if (version.localeCompare(MIN_BUILDX_VERSION, 'en', { numeric: true }) < 0)
      throw new CheckFailure(
        `buildx ${version} is too old: Compose needs ${MIN_BUILDX_VERSION} or newer to build images`,
        BUILDX_HELP,
      );
    return version;
  },

  async clock({ deps }: OperationContext, tip: string): Promise<string> {
    const now = deps.clock.nowMs();
    const iso = new Date(now).toISOString();
    if (now < EARLIEST_VALID_TIME_MS) throw new CheckFailure(`the system time ${iso} is too far in the past`);
    const { committedAtMs } = tip === '' ? { committedAtMs: 0 } : await deps.source.commit(tip);
    if (committedAtMs > now + MAX_CLOCK_SKEW_MS)
      throw new CheckFailure(
        `the system time ${iso} is behind the latest commit, dated ${new Date(committedAtMs).toISOString()}`,
      );
    return iso;
  },

  /** Checks that the configured key or token works, without reading any secret. */
  async vault({ deps: { vault } }: OperationContext): Promise<string> {
    if (!vault) return 'not configured';
    await vault.check();
    return 'readable and writable';
  },

  /** Checks that signatures can be verified: the key files, anchor, ledger and policy, most disruptive first. */
  async trust(ctx: OperationContext, tip: string): Promise<string> {
    const { trust } = ctx.deps;
    const assertTipAccepted = async (): Promise<void> => {
      const denied = tip === '' ? null : await findDeniedTip(ctx);
      if (denied) throw new CheckFailure(denied.why, denied.help);
    };
    if (!trust) {
      await assertTipAccepted();
      return 'not configured: deploys need no signature and requests are disabled';
    }
    const { deploy, anchor, ledger } = trust;
    const { revoked, allowedSigners, keyring } = await trust.files();
    const keyFiles = Object.entries({ revokedFile: revoked, allowedSignersFile: allowedSigners, keyringFile: keyring });
    for (const [name, content] of keyFiles)
      if (content === null)
        throw new CheckFailure(
          `cannot read trust.${name}, so no signature counts`,
          `create the file and make it readable by the controller${name === 'revokedFile' ? '; an empty file revokes nothing' : ''}`,
        );
    const { parseTrustRoots } = await import('../../../core/trust/signature/trust-roots.ts');
    const names = {
      revoked: 'trust.revokedFile',
      allowedSigners: 'trust.allowedSignersFile',
      keyring: 'trust.keyringFile',
    };
    const { refusal } = await parseTrustRoots({
      ...(revoked ? { revoked } : {}),
      ...(allowedSigners ? { allowedSigners } : {}),
      ...(keyring ? { keyring } : {}),
      names,
    });
    if (refusal !== null)
      throw new CheckFailure(`${toSafeLine(refusal.detail)}, so no signature counts`, getTrustHelp(refusal.code));
    if (!anchor || !ledger) {
      await assertTipAccepted();
      if (deploy !== 'none')
        return `deploy: ${deploy}, using this host's key files; no anchor, so requests are disabled`;
      return 'deploy: none, no anchor: deploys need no signature and requests are disabled';
    }
    if (tip === '') return `deploy: ${deploy}, fleet ${anchor.fleetId}; the source was not fetched`;
    const { chain, descendsFromGenesis, descendsFromAccepted } = await loadTrust(ctx).catch((error: unknown) => {
      // USAGE means that the anchor's ref differs from the watched ref.
      if (error instanceof Fault && error.code === 'USAGE')
        throw new CheckFailure(
          error.message,
          "use the anchor's ref in `sources`, or create an anchor for the watched ref",
        );
      throw error;
    });
    if (!descendsFromGenesis)
      throw new CheckFailure(
        `${tip.slice(0, 12)} does not descend from ${anchor.genesis.slice(0, 12)}, the genesis commit of the anchor`,
        getTrustHelp('tip-not-from-genesis'),
      );
    if (!descendsFromAccepted) throw new CheckFailure('the branch was rewritten', getTrustHelp('history-rewritten'));
    const { effective, drift } = chain;
    if (effective === null)
      throw new CheckFailure(
        `no policy is in effect: ${toSafeLine(`${drift?.reason ?? ''} ${drift?.detail ?? ''}`.trim())}`,
        drift === null ? getTrustHelp('policy-absent') : getTrustHelp(drift.reason),
      );
    await assertTipAccepted();
    const acceptedTip = ledger.acceptedTip();
    const ledgerStatus =
      acceptedTip === null
        ? 'the ledger is new: signatures made before the first commit is accepted do not count'
        : `ledger at ${acceptedTip.slice(0, 12)}`;
    return `deploy: ${deploy}, policy version ${effective.version}, ${ledgerStatus}`;
  },

  locks(ctx: OperationContext): string {
    const restores = listUnfinishedRestores(ctx.deps);
    for (const restore of restores) {
      const { why, cure } = describeRestoreWait(ctx.deps, restore) ?? {};
      if (why) throw new CheckFailure(`restore ${restore.id} blocks ${restore.plan.target}: ${toSafeLine(why)}`, cure);
    }
    for (const [id, work] of ctx.deps.state.request.intents.entries()) {
      const { why, cure } = describeRequestWait(ctx.deps, id) ?? {};
      if (why)
        throw new CheckFailure(`request ${id} blocks ${listChangedStacks(work).join(', ')}: ${toSafeLine(why)}`, cure);
    }
    for (const { run, ended } of ctx.deps.state.hookJournal.all().filter(isCleanupDue))
      throw new CheckFailure(
        `${run.phase} blocks ${run.stack}: ${toSafeLine(ended?.message ?? '')}`,
        'remove the cause, and run `windlass apply`',
      );
    const held = listLocks(ctx).filter((lease) => lease.state !== 'expired');
    const names = [
      ...held.map((lease) => `${lease.name}${lease.state === 'owner has ended' ? ' (its process has exited)' : ''}`),
      ...restores.map(({ id, plan }) => `${plan.target} until the controller has finished restore ${id}`),
    ];
    return names.length === 0 ? 'nothing is locked' : `locked: ${names.join(', ')}`;
  },

  controller(ctx: OperationContext): string {
    const controller = findController(ctx);
    if (!controller) return 'not running on this state directory';
    return `running for ${formatAge(ctx.deps.clock.nowMs() - controller.sinceMs)}: ${controller.owner}`;
  },
};
