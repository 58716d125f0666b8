// Finds where the data that a restore has replaced lies now, so that it can be archived.

import { basename, join, relative } from 'node:path';
import { isStrictlyWithin, isWithin } from '../../../core/paths.ts';
import { type DataLocation, getLocationName } from '../../../ports/data-mover.ts';
import type { PayloadSource } from '../../../ports/payloads.ts';
import type { DataMove } from '../../../state/records/data-switch.ts';
import type { SafetySource } from '../../../state/records/safety-source.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { escapeTarGlob } from '../../backup/capture/data-location.ts';
import { isActiveContainer } from '../../lifecycle/running-containers.ts';
import type { RestoreJournal } from '../restore-journal.ts';
import { findActiveUser, findVolumeNode } from '../swarm/restore-context.ts';
import { findDataReach, isHelper, listDataUsers } from '../switch/data-users.ts';

export interface PreviousData {
  /** The data that nothing has written to since the switch. Each `source` is the place where it lies now. */
  readonly atRest: readonly SafetySource[];
  /** The mounted volume names and paths that the restore did not replace, and that may have changed since. */
  readonly inUse: readonly string[];
  /** The mounted volume names and paths whose previous contents no longer exist. */
  readonly gone: readonly string[];
}

const NOTHING: PreviousData = { atRest: [], inUse: [], gone: [] };

/**
 * Finds the present location of each source that the safety archive still has to read. A source that the restore did
 * not replace is included only if `isArchived` selects it.
 */
export async function locatePreviousData(
  journal: RestoreJournal,
  isArchived: (entry: SafetySource) => boolean,
  signal: AbortSignal,
): Promise<PreviousData> {
  const found: PreviousData[] = [];
  for (const entry of journal.record.safetyDue ?? []) {
    const { atRest, inUse, gone } = await locateSource(journal, entry, isArchived(entry), signal);
    for (const part of atRest)
      found.push(
        (await exists(journal, part.source, signal))
          ? { ...NOTHING, atRest: [part] }
          : { ...NOTHING, gone: [part.mounted] },
      );
    if (isArchived(entry)) found.push({ atRest: [], inUse, gone });
  }
  return {
    atRest: found.flatMap(({ atRest }) => atRest),
    inUse: found.flatMap(({ inUse }) => inUse),
    gone: found.flatMap(({ gone }) => gone),
  };
}

async function locateSource(
  journal: RestoreJournal,
  entry: SafetySource,
  isArchived: boolean,
  signal: AbortSignal,
): Promise<PreviousData> {
  const { moves = [] } = journal.record.switch ?? {};
  const name = getLocationName(entry.source);
  const retaining = moves.filter(({ role }) => role === 'retain');
  const holder = retaining.findLast(({ from }) => isWithin(name, getLocationName(from)));
  if (holder) return locateRetained(entry, holder, moves);

  // The restored archive may have had only some of the mounts inside a folder.
  const inner = retaining.filter(({ from }) => isStrictlyWithin(getLocationName(from), name));
  if (inner.length > 0) {
    const parts = inner.map((move) => locateRetained(narrowSource(entry, move.from), move, moves));
    return { ...NOTHING, atRest: parts.flatMap(({ atRest }) => atRest), inUse: [entry.mounted] };
  }
  // Data that cannot have its declared name is replaced by mounting another place.
  const isReplaced = journal.plan.replaced.some((data) => isWithin(entry.mounted, data.name));
  if (!isReplaced && !isArchived) return NOTHING;
  const isExposed = journal.plan.only?.exposed !== undefined;
  const mayHaveChanged =
    ((entry.hasTrackedFiles || isExposed) && !isReplaced) || (await mayBeWritten(journal, entry.source, signal));
  return mayHaveChanged ? { ...NOTHING, inUse: [entry.mounted] } : { ...NOTHING, atRest: [entry] };
}

function locateRetained(entry: SafetySource, holder: DataMove, moves: readonly DataMove[]): PreviousData {
  const { source, identity, mounted, unread } = entry;
  const { from, to, state, target } = holder;
  if (state === 'skipped') return { ...NOTHING, gone: [mounted] };
  if (source.kind === 'volume' || to.kind === 'volume') return { ...NOTHING, atRest: [{ ...entry, source: to }] };

  // The switch moves the mounts that the restore does not replace back into the live folder.
  const returned = moves
    .filter((move) => move.target === target && move.role === 'keep' && !move.globs && move.state !== 'skipped')
    .map((move) => getLocationName(move.to));
  if (returned.some((path) => isWithin(source.path, path))) return { ...NOTHING, inUse: [mounted] };
  const lacking = returned
    .filter((path) => isStrictlyWithin(path, source.path))
    .map((path) => relative(source.path, path))
    .filter((path) => !unread.includes(escapeTarGlob(path)));
  const path = join(to.path, relative(getLocationName(from), source.path));
  const retained: SafetySource = {
    ...entry,
    source: { kind: source.kind, path, within: to.within },
    identity: {
      ...identity,
      ...(source.kind === 'file' && { file: basename(path) }),
      ...(lacking.length > 0 && { exclude: [...(identity.exclude ?? []), ...lacking.map(escapeTarGlob)] }),
    },
  };
  return { ...NOTHING, atRest: [retained], inUse: lacking.map((inside) => join(mounted, inside)) };
}

/** Describes a folder or file inside the source as a source of its own. */
function narrowSource(entry: SafetySource, part: DataLocation): SafetySource {
  const inside = relative(getLocationName(entry.source), getLocationName(part));
  const depth = inside.split('/').length;
  const narrow = (globs: readonly string[] = []): readonly string[] =>
    globs.flatMap((glob) =>
      isStrictlyWithin(glob, escapeTarGlob(inside)) ? glob.split('/').slice(depth).join('/') : [],
    );
  const exclude = narrow(entry.identity.exclude);
  return {
    ...entry,
    identity: {
      kind: entry.identity.kind === 'bind' && part.kind === 'file' ? 'file' : entry.identity.kind,
      name: join(entry.identity.name, inside),
      undeclared: true,
      ...(exclude.length > 0 && { exclude }),
    },
    source: part,
    mounted: join(entry.mounted, inside),
    unread: narrow(entry.unread),
  };
}

/** Checks data that the restore left in place. Returns true unless it is certain that nothing is writing to it. */
async function mayBeWritten(
  { ctx, plan, record }: RestoreJournal,
  source: PayloadSource,
  signal: AbortSignal,
): Promise<boolean> {
  const isLater = (other: typeof record): boolean =>
    other.plan.target === plan.target && other.id !== record.id && other.startedAtMs >= record.endedAtMs;
  if (ctx.deps.state.request.restores.list().some(isLater)) return true;
  const name = getLocationName(source);
  if (plan.volumeNodes) return !findVolumeNode(plan, name) || (await findActiveUser(ctx, plan, [name])) !== null;
  const users = await listDataUsers(ctx, await findDataReach(ctx, [source], signal));
  return users.some((user) => isActiveContainer(user) && !isHelper(user));
}

async function exists({ ctx }: RestoreJournal, source: PayloadSource, signal: AbortSignal): Promise<boolean> {
  const { payloads } = requireArchiveTools(ctx.deps);
  return source.kind === 'volume'
    ? (await payloads.inspectVolume(source.name, signal)) !== null
    : (await payloads.findContents(source, signal)) !== 'missing';
}
