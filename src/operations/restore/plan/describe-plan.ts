// Describes a restore plan for its approvers.

import { formatRestoreCaveat, listCaveats } from '../../../core/archive/caveats.ts';
import { listManifestBlobs, type Manifest } from '../../../core/archive/manifest.ts';
import { describeTables } from '../../../core/databases/tables.ts';
import { diffFields } from '../../../core/diff/fields.ts';
import { getErrorMessage } from '../../../core/fault.ts';
import { formatDiscard, formatUtcMinute } from '../../../core/request/discard.ts';
import { formatSize } from '../../../core/size.ts';
import type { Desired, DesiredService } from '../../../core/state/desired.ts';
import { type DataLocation, getLocationName } from '../../../ports/data-mover.ts';
import { stripGenerationPrefix } from '../../../state/data-generations.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import { describeUnfinishedDeploy } from '../../archive/unfinished-deploy.ts';
import type { OperationContext } from '../../context.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../../source/fleet-reader.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { measureDiscards } from './discards.ts';
import { isKeptWhole } from './other-owners.ts';

/** `locations` are the volumes and folders that get the restored data. */
type SwitchedPlan = RestorePlan & { readonly locations: readonly DataLocation[] };

export async function describeRestorePlan(
  ctx: OperationContext,
  plan: SwitchedPlan,
  manifest: Manifest,
  live: FleetSnapshot | null,
  isVerified: boolean,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { target } = plan;
  const bytes = listManifestBlobs({ kind: 'archive', id: plan.archive, manifest }).reduce(
    (sum, blob) => sum + blob.sizeBytes,
    0,
  );
  const verification = isVerified ? 'all digests verified' : 'to be verified before it replaces anything';
  const lines = [
    `restore ${plan.stack}${target === plan.stack ? '' : ` as ${target}`} from ${plan.archive.slice(0, 12)}, created ${formatUtcMinute(manifest.madeAtMs)}, ${formatSize(bytes)}, ${verification}`,
    plan.boot.kind === 'double'
      ? `boots twice: ${plan.boot.why}${plan.restoreJobs.length > 0 ? ` (${plan.restoreJobs.join(', ')})` : ''}; the first boot is isolated and publishes no ports`
      : `boots once: ${plan.boot.why}`,
    ...describeUnfinishedDeploy(ctx.deps, manifest),
    ...(await describeReplacedData(ctx, plan, manifest, signal)),
  ];
  for (const volume of plan.volumes)
    if (volume.payload === null)
      lines.push(
        `volume ${volume.key} is not in the archive: it is created empty and filled by the first boot${plan.restoreJobs.length > 0 ? ` and ${plan.restoreJobs.join(', ')}` : ''}`,
      );
  for (const { service, tables } of manifest.databases ?? [])
    lines.push(`database ${service} is replayed from its dump, and must then have its ${describeTables(tables)}`);
  if (plan.skipsHooks) lines.push('the hooks of the stack do not run: `hooks: skip`');
  if (plan.skipsFailed)
    lines.push(
      manifest.databases?.length
        ? 'the replay goes past indexes, constraints and materialized views that cannot be built: `replay: skip-failed`'
        : 'the archive has no dump of a declared database, so `replay: skip-failed` changes nothing',
    );
  for (const { kind, name, rebuilt } of plan.restoreJobs.length > 0 ? manifest.payloads : [])
    for (const path of rebuilt?.paths ?? [])
      lines.push(`${path && `${path} of `}${kind} ${name} is created empty and filled by the first boot`);
  for (const omission of manifest.notCaptured) lines.push(`not in the archive: ${omission}`);
  lines.push(...listCaveats(manifest).map(formatRestoreCaveat));
  for (const { scope, key } of plan.currentSecrets ? [] : plan.vaultKeys)
    lines.push(`secret ${key} of ${scope} is restored to the vault`);
  lines.push(describeAfterwards(plan, live));
  return lines;
}

async function describeReplacedData(
  ctx: OperationContext,
  plan: SwitchedPlan,
  { madeAtMs }: Manifest,
  signal: AbortSignal,
): Promise<string[]> {
  const { store, state, clock } = ctx.deps;
  const { target } = plan;
  const current = store.applied(target);
  if (!current) return [`${target} is not deployed and will be created`];
  const last = state.stack.lastBackups.get(target);
  const keptUntil = formatUtcMinute(clock.nowMs() + 7 * 24 * 60 * 60_000);
  const replaced = plan.replaced.filter((data) => !isKeptWhole(plan.kept, data));
  const discards = await measureDiscards(ctx, target, replaced, madeAtMs, signal);
  return [
    plan.safety ? 'the live data is archived first' : 'the live data is NOT archived first: `safety: none`',
    last?.atMs
      ? `the live data was last backed up at ${formatUtcMinute(last.atMs)}`
      : 'the live data has no backup yet',
    ...discards.map((discard) => `${formatDiscard(discard)}; the old copy is kept until ${keptUntil}`),
    ...describeOtherVolumes(plan, current.desired),
  ];
}

function describeAfterwards({ target, followGit }: RestorePlan, live: FleetSnapshot | null): string {
  if (!live?.fleet.stacks.has(target))
    return `git does not declare ${target}: ${followGit ? 'it stays at the restored version' : 'add it to the fleet to keep it up to date'}`;
  return followGit
    ? 'afterwards the stack follows git: the declared version is deployed on the restored data'
    : 'afterwards the stack is held at the restored version until a commit changes it or you resume it';
}

const MAX_DIFFERENCES = 20;

/** Describes what the next deploy from git would change in the restored stack. */
export async function describeGitDifferences(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  live: FleetSnapshot | null,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const declared = live?.fleet.stacks.get(evaluated.name);
  if (!live || !declared) return [];
  let services: readonly DesiredService[];
  try {
    services = (await ctx.resolver.resolve(declared, live, signal)).desired.services;
  } catch (error) {
    signal.throwIfAborted();
    return [`cannot compare the archive with git: ${ctx.deps.redact(getErrorMessage(error))}`];
  }
  const restored = evaluated.resolved.desired.services;
  // Git does not know the `.generation-N` folders in which a restore stages data, so compare the declared paths.
  const tree = `${getTreeDir(ctx.deps.settings.stateDir, evaluated.name)}/`;
  const formatValue = (value: string | null): string =>
    value === null
      ? 'nothing'
      : value.startsWith(tree)
        ? tree + stripGenerationPrefix(value.slice(tree.length))
        : value;
  const lines: string[] = [];
  for (const service of services) {
    const before = restored.find((candidate) => candidate.name === service.name);
    if (!before) lines.push(`git differs: it adds service ${service.name}`);
    // Skip Windlass labels: a secret that differs now will match the archive after the restore.
    else
      for (const { path, ...values } of diffFields(before, service)) {
        const [old, after] = [formatValue(values.before), formatValue(values.after)];
        if (old !== after && !/\.dev\.windlass\./.test(path))
          lines.push(`git differs: ${service.name} ${path}: ${old} → ${after}`);
      }
  }
  for (const { name } of restored)
    if (!services.some((candidate) => candidate.name === name)) lines.push(`git differs: it removes service ${name}`);
  return lines.length <= MAX_DIFFERENCES
    ? lines
    : [...lines.slice(0, MAX_DIFFERENCES), `git differs in ${lines.length - MAX_DIFFERENCES} more places`];
}

/** Describes the deployed volumes whose keys the archive lacks. */
const describeOtherVolumes = (
  { generation, replaced, locations }: SwitchedPlan,
  { volumes }: Desired,
): readonly string[] =>
  volumes
    .filter(({ key, external }) => !external && !Object.hasOwn(generation.volumes, key))
    .filter(({ name }) => replaced.every((data) => data.name !== name))
    .map(({ name }) =>
      locations.map(getLocationName).includes(name)
        ? `volume ${name} is restored from another key; the old copy is kept until you remove it`
        : `volume ${name} is not in the archive and is left unchanged`,
    );
