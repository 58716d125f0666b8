// Warns a signer of a restore that takes back only one of an application and its database, and builds the request that
// takes back both.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { ignoreFault } from '../../../core/fault.ts';
import { formatRestoreCommand } from '../../../core/request/commands.ts';
import { choosePublishFlag } from '../../../core/request/publish-flag.ts';
import type { Applied } from '../../../core/state/applied.ts';
import type { RunRecord } from '../../../core/status/event.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { isHalfDeployed } from '../../guards/unsettled-states.ts';
import { findUsedDatabases } from '../../links/database-uses.ts';
import { listDeployedImages } from '../partial/compare-versions.ts';

export interface RestoredMember {
  readonly target: string;
  readonly archive: string;
  readonly manifest: Manifest;
}

/** The time during which an application ran one version. */
interface Period {
  /** The deploy of that version, if the history has it. */
  readonly deploy: RunRecord | undefined;
  readonly fromMs: number;
  readonly untilMs: number;
}

/** A period lasts until the next deploy has ended, because the backup before an update is a part of that deploy. */
function findPeriod({ store }: Dependencies, stack: string, atMs: number): Period {
  const runs = store
    .runs({ stack, operations: ['deploy', 'rollback', 'restore'] })
    // The run of a request has the digest of its plan, and not that of a version.
    .filter(({ operation, trigger, endedAtMs }) => endedAtMs > 0 && (operation !== 'restore' || trigger === 'restore'));
  const earlier = runs.filter(({ outcome, endedAtMs }) => outcome === 'succeeded' && endedAtMs <= atMs);
  const isOther = ({ digest }: RunRecord): boolean => digest !== earlier[0]?.digest;
  const next = runs.findLast((run) => run.endedAtMs > atMs && isOther(run));
  const first = earlier[earlier.findIndex(isOther) - 1];
  return { deploy: earlier[0], fromMs: first?.endedAtMs ?? 0, untilMs: next?.endedAtMs ?? Number.POSITIVE_INFINITY };
}

/** Finds the archive of `stack` from the period that is nearest in time to `manifest`. */
async function findPartner(
  deps: Dependencies,
  stack: string,
  { madeAtMs, purpose }: Manifest,
  { fromMs, untilMs }: Period,
): Promise<string | undefined> {
  const entries = (await requireArchiveTools(deps).archives.store.list().catch(ignoreFault)) ?? [];
  return entries
    .flatMap((entry) => (entry.kind === 'archive' && entry.stack === stack && !entry.only ? entry : []))
    .filter((entry) => entry.purpose === 'backup' || purpose === 'safety')
    .filter((entry) => entry.madeAtMs >= fromMs && entry.madeAtMs < untilMs)
    .sort((a, b) => Math.abs(a.madeAtMs - madeAtMs) - Math.abs(b.madeAtMs - madeAtMs))[0]?.id;
}

const readManifest = async (deps: Dependencies, id: string | undefined): Promise<Manifest | undefined> =>
  id === undefined
    ? undefined
    : (await readArchive(requireArchiveTools(deps).archives, id).catch(ignoreFault))?.manifest;

/** A restored stack runs a commit that git does not have. This returns the one that its archive was made from. */
const toGitCommit = async (deps: Dependencies, commit: string): Promise<string> =>
  (await readManifest(deps, deps.state.archive.syntheticCommits.get(commit)?.archive))?.revision?.commit ?? commit;

async function runsNewerRelease(
  { deps, versions }: OperationContext,
  applied: Applied,
  { deploy }: Period,
  archived: Manifest | undefined,
): Promise<boolean> {
  const known = deploy?.revision ?? archived?.revision?.commit;
  if (known === undefined) return true;
  const [before, now] = [await toGitCommit(deps, known), await toGitCommit(deps, applied.revision)];
  const isOlder = before !== now && (await deps.source.descends(before, now).catch(ignoreFault));
  if (isOlder) return false;
  // A tag can move to another image without a commit.
  const hasOtherImage = listDeployedImages(applied).some(({ service, imageId }) =>
    archived?.images.some(
      (image) => image.service === service && image.imageId && imageId && image.imageId !== imageId,
    ),
  );
  if (hasOtherImage) return true;
  return deploy?.digest !== applied.desired.digest && (await versions.compare(applied.stack, before, now)) !== 'same';
}

function suggestRecovery(
  { deps }: OperationContext,
  members: readonly RestoredMember[],
  partners: ReadonlyMap<string, string | undefined>,
): string {
  const lacking = [...partners].flatMap(([stack, archive]) => (archive === undefined ? stack : []));
  if (lacking.length > 0) return `no archive of ${lacking.join(', ')} from the time of that release was found`;
  if (members.some(({ target, manifest }) => target !== manifest.stack))
    return 'to take them back together, see `windlass request recover --help`';
  const command = formatRestoreCommand({
    target: { stacks: [...members.map(({ target }) => target), ...partners.keys()] },
    archive: [...members.map(({ archive }) => archive), ...partners.values()].map((id) => id?.slice(0, 12)).join(','),
    reason: 'go back together',
    publish: choosePublishFlag(deps),
  });
  return `to take them back together, run \`${command}\``;
}

/** Warns of those `clients` of the restored database that have had a release since its archive was made. */
export async function warnOfNewerClients(
  ctx: OperationContext,
  { manifest }: RestoredMember,
  clients: readonly string[],
  members: readonly RestoredMember[],
): Promise<readonly string[]> {
  const { deps } = ctx;
  const partners = new Map<string, string | undefined>();
  for (const applied of clients.flatMap((stack) => deps.store.applied(stack) ?? [])) {
    const isUnfinished = isHalfDeployed(deps, applied.stack);
    if (!isUnfinished && applied.atMs <= manifest.madeAtMs) continue;
    const period = findPeriod(deps, applied.stack, manifest.madeAtMs);
    const partner = await findPartner(deps, applied.stack, manifest, period);
    if (isUnfinished || (await runsNewerRelease(ctx, applied, period, await readManifest(deps, partner))))
      partners.set(applied.stack, partner);
  }
  if (partners.size === 0) return [];
  const subject = `${[...partners.keys()].join(', ')} ${partners.size === 1 ? 'runs' : 'run'}`;
  // A client that keeps all its data in the database has no backups, even after `protect`.
  const rollbacks = [...partners].flatMap(([stack, archive]) =>
    archive || !deps.state.stack.previous.get(stack)
      ? []
      : `; take ${stack} back first, by a revert in git or with \`windlass rollback ${stack}\``,
  );
  return [
    `${subject} a newer release than the archive knew, which may migrate the restored rows again; ${suggestRecovery(ctx, members, partners)}${rollbacks.join('')}`,
  ];
}

/** Names the databases in other stacks that the restored stack uses, and that the request leaves as they are. */
export async function warnOfStayingDatabases(
  ctx: OperationContext,
  { target, manifest }: RestoredMember,
  members: readonly RestoredMember[],
  signal: AbortSignal,
): Promise<readonly string[]> {
  const applied = ctx.deps.store.applied(target);
  const uses = applied ? await findUsedDatabases(ctx, applied, signal) : [];
  const staying = uses.filter(({ provider }) => !members.some((member) => member.target === provider));
  if (staying.length === 0) return [];
  const period = findPeriod(ctx.deps, target, manifest.madeAtMs);
  const partners = new Map<string, string | undefined>();
  for (const { provider } of staying) partners.set(provider, await findPartner(ctx.deps, provider, manifest, period));
  const names = staying.map(({ server, provider }) => `database ${server} of ${provider}`).join(' and ');
  return [`the rows that ${target} keeps in ${names} stay as they are; ${suggestRecovery(ctx, members, partners)}`];
}
