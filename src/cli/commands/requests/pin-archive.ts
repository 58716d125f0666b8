// Turns the archive of a new request into a full ID, and checks it and the stacks before anything is signed.

import type { CloneService } from '../../../app/clone/clone-service.ts';
import { listDeclaredStacks } from '../../../app/clone/declared-stacks.ts';
import {
  type ArchiveNeed,
  type ControllerInventory,
  describeFailedDrills,
  describeKnownCaveats,
  findArchive,
  findLatestArchive,
  listArchiveStacks,
  listCandidates,
  listKnownStacks,
  prefersGroupArchive,
} from '../../../app/clone/known-archives.ts';
import { checkStacks, findDeployedCommit } from '../../../app/clone/known-stacks.ts';
import { pinStackIds } from '../../../app/clone/pin-stack-ids.ts';
import { readPublishedStatus } from '../../../app/published/read-status.ts';
import { compareNewestFirst } from '../../../core/archive/order.ts';
import { isArchiveIdPrefix } from '../../../core/archive/select-archive.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { Fault } from '../../../core/fault.ts';
import type { PublishedArchive } from '../../../core/published/document.ts';
import type { Recover, Request } from '../../../core/spec/kinds/request.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { chooseFromList } from '../../choose.ts';
import { type CommandContext, listFlag, textFlag } from '../../command.ts';
import { namesStateDirectory } from '../../published.ts';
import { formatStatusReading } from '../../views/published-status.ts';
import { formatArchiveChoice, formatArchiveFacts, toArchiveFacts } from '../../views/request-facts.ts';
import type { RequestDocument } from './build-document.ts';
import { chooseParts } from './choose-parts.ts';
import { warnOfClients, warnOfSecrets, warnOfSharedData } from './shared-data.ts';

const UNCONFIRMED = 'cannot confirm that the archive exists; the request stays pending until the controller has it';

export interface PinnedRequest {
  readonly document: RequestDocument;
  readonly facts: readonly string[];
  readonly warnings: readonly string[];
  readonly failedDrills?: readonly string[];
}

export async function pinArchive(
  context: CommandContext,
  service: CloneService,
  commit: string,
  typed: RequestDocument,
): Promise<PinnedRequest> {
  const inventory = await readInventory(context, service, commit, typed['archive']);
  const pinned = await pinWithInventory(context, service, commit, typed, inventory);
  const caveats = describeKnownCaveats(pinned.document as Request, inventory?.archives ?? []);
  const chosen = await chooseParts(context, pinned.document, inventory);
  const clients = warnOfClients(chosen as Request, inventory);
  const { lines, returning } = await warnOfSecrets(context, chosen as Request, inventory?.isLocal);
  // The request lists the secrets that its signer saw, so that no other one can go back.
  const signed = returning && {
    archivedSecrets: [...new Set([...listFlag(context.flags, 'archived-secret'), ...returning])],
  };
  return {
    ...pinned,
    document: { ...chosen, ...signed },
    warnings: [...pinned.warnings, ...clients, ...lines, ...caveats.map(oneLine)],
    failedDrills: describeFailedDrills(pinned.document as Request, inventory?.archives ?? []),
  };
}

async function pinWithInventory(
  context: CommandContext,
  service: CloneService,
  commit: string,
  typed: RequestDocument,
  inventory: ControllerInventory | null,
): Promise<PinnedRequest> {
  const checkout = inventory?.isComplete ? undefined : await context.checkout?.(service.clone.folder);
  const declared = checkout ? listDeclaredStacks(checkout, await context.bundled()) : [];
  // A stack that exists now takes precedence over one that only has archives, such as a moved stack on its old node.
  const document = pinOrigins(
    inventory,
    pinStackIds(typed, [inventory?.stacks ?? [], declared, listKnownStacks(inventory)]),
  );
  const { kind, stack, stacks = [stack], archive: given } = document;
  // A stack that is listed in `from` names its archive there, so `archive` need not contain it.
  const own = (stacks as readonly string[]).filter((name) => !Object.hasOwn(document['from'] ?? {}, name));
  const need: ArchiveNeed = { stacks: own, acceptsGroup: kind === 'Recover' };
  const isFullId = typeof given === 'string' && given.length === 64;
  const allowsUnknown = context.flags['allow-unknown'] === true;
  const check = { stacks: need.stacks, declared, mayBeGone: kind === 'Purge', allowsUnknown };
  const warnings = [...(await checkStacks(service.clone, commit, inventory, check))];
  warnings.push(...warnOfSharedData(document as Request, inventory?.sharedData ?? []));
  if (given === undefined && kind !== 'Restore' && kind !== 'Recover') return { document, facts: [], warnings };
  if (kind === 'Recover' && typeof given === 'string' && given.includes(','))
    return pinSeveral(inventory, document, { given, need, allowsUnknown, warnings }, service.nowMs());
  const isUngrouped = document['node'] !== undefined || !prefersGroupArchive(inventory, need);
  if (given === 'latest' && isUngrouped && need.stacks.length > 1) {
    // The stacks need not form a group, so each gets the newest archive that holds it.
    const latest = need.stacks.map((name) => findLatestArchive(inventory, { ...need, stacks: [name] }));
    const newestFirst = [...new Set(latest)].sort(compareNewestFirst);
    const [id, ...moreArchives] = newestFirst.map((archive) => archive.id);
    if (inventory?.isComplete === false) warnings.push(describeDoubt(inventory));
    return {
      document: { ...document, archive: id, ...(moreArchives.length > 0 && { moreArchives }) },
      facts: newestFirst.flatMap((archive) => formatArchiveFacts(toArchiveFacts(archive), service.nowMs())),
      warnings,
    };
  }

  const archive =
    given === undefined
      ? await chooseArchive(context, inventory, need, service.nowMs())
      : findArchive(inventory, String(given), need, allowsUnknown);
  if (archive === null) warnings.push(UNCONFIRMED);
  else if (archive.kind === 'damaged') warnings.push(`the archive cannot be read: ${archive.why}`);
  if (archive !== null && !isFullId && inventory?.isComplete === false) warnings.push(describeDoubt(inventory));
  return {
    document: { ...document, archive: archive?.id ?? given },
    facts: archive && archive.kind !== 'damaged' ? formatArchiveFacts(toArchiveFacts(archive), service.nowMs()) : [],
    warnings,
  };
}

/** Expands the archives of `--from`. A full ID stays as it is, because `bootstrap` prints some that no list has yet. */
function pinOrigins(inventory: ControllerInventory | null, document: RequestDocument): RequestDocument {
  if (document['from'] === undefined) return document;
  const origins = Object.entries(document['from'] as NonNullable<Recover['from']>).map(([name, { stack, archive }]) => {
    const need = { stacks: [stack], acceptsGroup: false };
    return [
      name,
      { stack, archive: archive.length === 64 ? archive : findArchive(inventory, archive, need, false)?.id },
    ];
  });
  return { ...document, from: Object.fromEntries(origins) };
}

/** Resolves a comma-separated list of archives to full IDs. Each archive holds some of the stacks to recover. */
function pinSeveral(
  inventory: ControllerInventory | null,
  document: RequestDocument,
  input: { given: string; need: ArchiveNeed; allowsUnknown: boolean; warnings: readonly string[] },
  nowMs: number,
): PinnedRequest {
  const found = [...new Set(input.given.split(','))].map((prefix) => {
    const archive = findArchive(inventory, prefix, { ...input.need, stacks: [] }, input.allowsUnknown);
    if (archive?.kind === 'damaged') throw new UsageError(`archive ${prefix} cannot be read: ${archive.why}`);
    return { id: archive?.id ?? prefix, archive };
  });
  const known = found.flatMap(({ archive }) => archive ?? []);
  const missing = input.need.stacks.filter((stack) => !known.flatMap(listArchiveStacks).includes(stack));
  if (known.length === found.length && missing.length > 0)
    throw new UsageError(`none of the archives holds ${missing.join(', ')}\n  help     see windlass backups list`);
  const isUnconfirmed = found.some(({ id, archive }) => archive === null && !inventory?.replicaOnly?.includes(id));
  const [id, ...moreArchives] = new Set(found.map(({ id }) => id));
  return {
    document: { ...document, archive: id, ...(moreArchives.length > 0 && { moreArchives }) },
    facts: known.flatMap((archive) => formatArchiveFacts(toArchiveFacts(archive), nowMs)),
    warnings: [...input.warnings, ...(isUnconfirmed ? [UNCONFIRMED] : [])],
  };
}

const describeDoubt = ({ origin }: ControllerInventory): string =>
  `${origin} may be outdated, incomplete or about another controller`;

async function chooseArchive(
  context: CommandContext,
  inventory: ControllerInventory | null,
  need: ArchiveNeed,
  nowMs: number,
): Promise<PublishedArchive> {
  const describe = (archive: Parameters<typeof formatArchiveChoice>[0]): string => formatArchiveChoice(archive, nowMs);
  if (!context.io.interactive || context.flags['yes']) {
    const newest = inventory?.archives ? listCandidates(inventory, need).slice(0, 5) : [];
    const lines = newest.map((archive) => `  known    ${describe(archive)}`);
    throw new UsageError(['--archive is missing', ...lines, '  example  --archive latest'].join('\n'));
  }
  return chooseFromList(context, 'Which archive?', listCandidates(inventory, need), describe);
}

/**
 * Reads the controller's stacks and archives from this machine's state directory, or else from the status document that
 * the controller publishes in git. The state directory is more current, but on a laptop it may be that of a local
 * trial. It therefore loses if the document lists archives and the two have none in common.
 */
async function readInventory(
  context: CommandContext,
  service: CloneService,
  commit: string,
  wanted: unknown,
): Promise<ControllerInventory | null> {
  const local = await readLocalInventory(context, service, wanted);
  const reading = await readPublishedStatus(service.clone, Date.now(), commit, textFlag(context.flags, 'remote'));
  if (reading.kind === 'verified' && local?.archives?.length) {
    const published = new Set(reading.document.archives?.map(({ id }) => id));
    if (published.size === 0 || local.archives.some(({ id }) => published.has(id))) return local;
  }
  if (reading.kind === 'unknown' && local !== null) return local;
  context.io.log(formatStatusReading(reading).join('\n'));
  if (reading.kind === 'unknown') return null;
  const { stacks, archives, replicaOnly, sharedData, sharedServers, omitted } = reading.document;
  const isComplete = !reading.isStale && archives !== null && omitted.archives === 0;
  return { origin: 'the status document', stacks, archives, replicaOnly, sharedData, sharedServers, isComplete };
}

async function readLocalInventory(
  context: CommandContext,
  { clone }: CloneService,
  wanted: unknown,
): Promise<ControllerInventory | null> {
  try {
    if (!(await context.hasState?.())) return null;
    const app = await context.openApp('state');
    const stacks = await app.stacks.list();
    const archives = [...(await app.backups.list({ allStores: true }))];
    // An archive may exist only in a replica.
    const prefixes = typeof wanted === 'string' ? wanted.split(',').filter(isArchiveIdPrefix) : [];
    if (prefixes.some((prefix) => !archives.some(({ id }) => id.startsWith(prefix))))
      for (const { name } of await app.backups.replicas())
        for (const archive of await app.backups.list({ store: name }))
          if (!archives.some(({ id }) => id === archive.id)) archives.push(archive);
    const commit = findDeployedCommit(stacks);
    const isOfFleet = commit !== undefined && (await clone.object(commit)) !== null;
    if (!isOfFleet && archives.length === 0) return null;
    // A trial on a laptop deploys the same commits, but it has no trust anchor.
    const isComplete = isOfFleet && (namesStateDirectory(context) || (await app.system.inspectHost()).fleet !== null);
    const sharedData = await app.backups.sharedData();
    return {
      origin: 'the state directory',
      isLocal: true,
      stacks: stacks.map(({ name }) => name),
      archives,
      sharedData,
      isComplete,
    };
  } catch (error) {
    // Signing needs no controller, so an unusable state directory must not prevent it.
    if (!(error instanceof Fault || error instanceof UsageError)) throw error;
    context.io.log(`warning: cannot read the state directory: ${error.message}`);
    return null;
  }
}
