// `windlass backups list|show`: list and inspect archives.

import type { ArchiveSummary } from '../../../app/backups/list.ts';
import { formatRestoreCaveat, listCaveats } from '../../../core/archive/caveats.ts';
import { describeFailedDrill } from '../../../core/archive/failed-drill.ts';
import { describeKilledWriters, describeLiveData, describeUncoveredData } from '../../../core/archive/partial.ts';
import { describeTables } from '../../../core/databases/tables.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { plural } from '../../../core/plural.ts';
import { formatSize } from '../../../core/size.ts';
import { matchStackAddress } from '../../../core/state/stack-address.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import { isInFuture } from '../../../core/status/stored-times.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, type CommandContext, type Flag, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { findPublishedArchives, PUBLISHED_FLAG } from '../../published.ts';
import { formatSnapshots } from '../../views/archive-snapshots.ts';
import { formatElapsed } from '../../views/status.ts';

/** A replica may keep years of archives, which would push the list off the screen. */
const MAX_NOTED_IDS = 10;

export const STORE_FLAG: Flag = {
  type: 'string',
  value: 'NAME',
  help: 'use this replica from windlass.yaml instead of the main store',
};

export const list: Command = {
  path: ['backups', 'list'],
  summary: 'list archives, newest first',
  details:
    'Also lists the archives that the main store has lost, if a replica has them. In a clone on another machine, reads the status document that the controller publishes.',
  usage: '[STACK]',
  example: 'windlass backups list shop',
  arity: [0, 1],
  remote: true,
  localFlags: ['published'],
  flags: {
    store: STORE_FLAG,
    'all-stores': {
      type: 'boolean',
      help: 'also list the archives that were removed from the main store, and that a replica keeps',
    },
    published: PUBLISHED_FLAG,
  },
  async run(context) {
    const { io, json, args, flags } = context;
    const [stack] = args;
    const { archives: found, replicas, nowMs, emptyMessage, isUnknown } = await findArchives(context, stack);
    // Scripts rely on a removed archive leaving the list.
    const archives = found.filter(({ removed }) => flags['all-stores'] || !removed);
    const hasReplicas = replicas.length > 0 || archives.some(({ store }) => store !== undefined);
    if (found.length === 0 && (!json || isUnknown)) io.log(emptyMessage);
    if (json) io.json(archives);
    else if (archives.length > 0)
      io.table(
        [
          'ID',
          'STACK',
          'KIND',
          'AGE',
          'SIZE',
          'TOOK',
          'READ',
          'VERIFIED',
          ...(hasReplicas ? ['REPLICAS'] : []),
          'REV',
          'REASON',
        ],
        archives.map((archive) => [
          ...formatArchiveRow(archive, nowMs),
          ...(hasReplicas ? [formatReplicas(archive)] : []),
          (('commitId' in archive && archive.commitId) || archive.commit)?.slice(0, 7) ?? '-',
          archive.reason ?? '-',
        ]),
      );
    if (!flags['all-stores']) for (const line of describeRemoved(found)) io.log(line);
    const failures = archives.flatMap(({ id, failedDrill }) =>
      failedDrill ? describeFailedDrill(id, failedDrill) : [],
    );
    for (const line of failures.slice(0, MAX_NOTED_IDS)) io.log(oneLine(line));
    const unreadable = archives.filter((archive) => archive.kind === 'damaged');
    for (const { id, why, wasOf } of unreadable)
      io.log(`${id.slice(0, 12)}${wasOf === null ? '' : ` of ${oneLine(wasOf)}`} cannot be read: ${oneLine(why)}`);
    const unattributed = unreadable.filter(({ wasOf }) => wasOf === null).length;
    if (stack !== undefined && unattributed > 0)
      io.log(`${plural(unattributed, 'archive')} cannot be read and may belong to ${oneLine(stack)}`);
    for (const { name, failing } of replicas)
      if (failing)
        io.log(
          `replica ${name} has been failing for ${formatAge(nowMs - failing.sinceMs)}: ${failing.code}: ${oneLine(failing.message)}`,
        );
    return archives.some(({ kind, damagedAtMs }) => kind === 'damaged' || damagedAtMs !== null)
      ? EXIT.failed
      : EXIT.done;
  },
};

/**
 * Lists the archives of the local store. A machine without archives of its own reads them from the status document,
 * which the controller publishes in git.
 */
async function findArchives(context: CommandContext, stack: string | undefined) {
  const { flags, isRemote, openApp, openServices } = context;
  const store = textFlag(flags, 'store');
  if (store !== undefined && flags['published'])
    throw new UsageError('--published cannot list a single store; omit --store');
  if (store !== undefined && flags['all-stores'])
    throw new UsageError('--all-stores cannot list a single store; omit --store');
  const published = store === undefined && !isRemote ? await findPublishedArchives(context) : null;
  if (published?.archives) {
    // A git clone does not know the nodes. If a name without `@NODE` has no archives on `local`, it therefore selects
    // the stacks of that name on other nodes.
    const owners = published.archives.flatMap((entry) => (entry.kind === 'archive' ? [entry.stack] : []));
    const selected = stack === undefined || owners.includes(stack) ? [stack] : matchStackAddress(stack, owners);
    const archives = published.archives
      .filter(
        (entry) =>
          stack === undefined ||
          entry.kind === 'damaged' ||
          (entry.kind === 'archive' && selected.includes(entry.stack)),
      )
      .map((entry) => ({ ...entry, commit: entry.commit ?? null, reason: entry.reason ?? null }));
    const emptyMessage = 'the status document lists no archives';
    return { archives, replicas: [], nowMs: Date.now(), emptyMessage, isUnknown: false };
  }
  const app = await openServices('state');
  const host = isRemote ? null : await (await openApp('state')).system.inspectHost();
  const isUnused = host !== null && !host.isUsed && !host.hasExternalArchives;
  const isUnknown = published !== null || (store === undefined && isUnused);
  return {
    isUnknown,
    archives: await app.backups.list({ store, stack, allStores: store === undefined }),
    replicas: store === undefined ? await app.backups.replicas() : [],
    nowMs: app.system.nowMs(),
    emptyMessage: isUnknown
      ? "no archives found in this machine's state directory; for a controller elsewhere, run this in a clone with --published"
      : 'no archives found',
  };
}

function describeRemoved(archives: readonly ArchiveSummary[]): readonly string[] {
  const removed = archives.filter((archive) => archive.removed);
  return [...Map.groupBy(removed, ({ replicas }) => replicas.join(', '))].map(([stores, kept]) => {
    const ids = kept.slice(0, MAX_NOTED_IDS).map(({ id }) => id.slice(0, 12));
    const more = kept.length > ids.length ? ` and ${kept.length - ids.length} more` : '';
    return `removed from the main store, but kept in ${oneLine(stores)}: ${ids.join(', ')}${more}; see --all-stores`;
  });
}

function formatArchiveRow(archive: ArchiveSummary, nowMs: number): readonly string[] {
  const { readAtMs, verifiedAtMs, damagedAtMs, durationMs } = archive;
  const formatSince = (atMs: number | null): string => {
    if (atMs === null) return 'never';
    return isInFuture(atMs, nowMs) ? 'future' : formatAge(nowMs - atMs);
  };
  return [
    archive.id.slice(0, 12),
    formatOwner(archive),
    `${archive.kind === 'archive' ? archive.purpose : archive.kind}${archive.partial ? ',partial' : ''}${archive.vanished ? ',vanished' : ''}`,
    archive.kind === 'damaged' ? '-' : formatSince(archive.madeAtMs),
    archive.kind === 'archive' ? formatSize(archive.sizeBytes) : '-',
    durationMs === null ? '-' : formatElapsed(durationMs),
    damagedAtMs === null ? formatSince(readAtMs) : `DAMAGED ${formatAge(nowMs - damagedAtMs)} ago`,
    archive.failedDrill ? `FAILED ${formatAge(nowMs - archive.failedDrill.atMs)} ago` : formatSince(verifiedAtMs),
  ];
}

const formatReplicas = ({ replicas, store }: ArchiveSummary): string =>
  store === undefined ? replicas.join(',') || 'none' : `only ${replicas.join(',') || store}`;

function formatOwner(archive: ArchiveSummary): string {
  if (archive.kind === 'archive') return archive.stack;
  return archive.kind === 'group' ? `group ${archive.group}` : (archive.wasOf ?? 'unreadable');
}

export const show: Command = {
  path: ['backups', 'show'],
  summary: 'show the manifest of an archive',
  details: 'Lists everything that the archive contains. Secret values are never shown.',
  usage: 'ID',
  example: 'windlass backups show 4be1c2d0c7f1',
  arity: [1, 1],
  remote: true,
  flags: { store: STORE_FLAG },
  async run({ io, json, flags, args, openServices }) {
    const app = await openServices('state');
    const input = { store: textFlag(flags, 'store'), id: args[0] ?? '', allFiles: json };
    const { result, details: read } = await app.backups.show(input);
    const { signedBy, failedDrill } = result;
    const drill = failedDrill ? [`warning    ${oneLine(describeFailedDrill(read.id, failedDrill))}`] : [];
    if (json) {
      io.json(result);
      return EXIT.done;
    }
    if (read.kind === 'group') {
      const { group, madeAtMs, windlass, members, edges } = read.manifest;
      io.print(
        [
          `archive    ${read.id}`,
          `group      ${group}`,
          `created    ${new Date(madeAtMs).toISOString()} by Windlass ${windlass}`,
          `signed by  ${signedBy}`,
          ...drill,
          ...(result.partial ? ['partial    a member is not whole; show the members for details'] : []),
          ...members.map((member) => `member     ${member.stack}: ${member.archive}`),
          ...edges.map(({ consumer, plug, provider }) => `integrates ${consumer}: ${plug} of ${provider}`),
        ].join('\n'),
      );
      return EXIT.done;
    }
    const { manifest } = read;
    const uncovered = describeUncoveredData(manifest);
    io.print(
      [
        `archive    ${read.id}`,
        `stack      ${manifest.stack}${manifest.app ? ` (app ${manifest.app.name} ${manifest.app.version})` : ''}`,
        `created    ${new Date(manifest.madeAtMs).toISOString()} by Windlass ${manifest.windlass}, ${manifest.purpose}`,
        ...(manifest.only ? [`only       ${manifest.only.join(', ')}`] : []),
        `revision   ${result.commitId ?? result.restored?.commit ?? manifest.revision?.commit ?? 'none'}`,
        `signed by  ${signedBy}`,
        ...drill,
        `boot mode  ${manifest.boot.kind}: ${manifest.boot.why}`,
        ...manifest.payloads.map(
          (payload) =>
            `payload    ${payload.kind} ${payload.name}: ${payload.kind === 'dump' ? '' : `${payload.entries.count} entries, `}${formatSize(payload.plainBytes)} (${payload.restic ? 'in restic' : `${formatSize(payload.blob.sizeBytes)} stored`}), read by ${payload.way}${payload.heldStill ? ', held still' : payload.keptChanging ? ', writers stopped' : ''}`,
        ),
        ...formatSnapshots(read.id, result.snapshots ?? []),
        ...(manifest.databases ?? []).map(
          ({ service, kind, version, tables }) =>
            `database   ${service}: ${kind} ${version}, ${describeTables(tables)}`,
        ),
        `files      ${manifest.files.length + (manifest.packedFiles?.count ?? 0)} from git${manifest.app ? `, ${manifest.app.source.length + (manifest.app.packedSource?.count ?? 0)} from the app` : ''}`,
        `secrets    ${manifest.vault.keys.map((secret) => `${secret.scope}/${secret.key}`).join(', ') || 'none'}`,
        ...manifest.notCaptured.map((omission) => `omitted    ${oneLine(omission)}`),
        ...describeLiveData(manifest).map((line) => `live       ${oneLine(line)}`),
        ...describeKilledWriters(manifest).map((line) => `unclean    ${oneLine(line)}`),
        ...listCaveats(manifest).map((caveat) => `warning    ${oneLine(formatRestoreCaveat(caveat))}`),
        ...(uncovered.length > 0
          ? [`partial    a restore does not bring back everything: ${oneLine(uncovered.join('; '))}`]
          : []),
      ].join('\n'),
    );
    return EXIT.done;
  },
};
