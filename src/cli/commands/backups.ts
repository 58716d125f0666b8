// `windlass backup` and `windlass backups …`: create, list, inspect and drill archives.
import { asFault, type Fault } from '../../core/fault.ts';
import { formatAge } from '../../core/status/format-condition.ts';
import type { ListedArchive, Surface } from '../../surface.ts';
import { type Command, type Flag, textFlag, UsageError } from '../command.ts';
import { EXIT } from '../exit.ts';
import { plural } from '../views/diagnostic.ts';
import { formatSize } from '../views/size.ts';
import { formatTook } from '../views/status.ts';
import { formatTable, oneLine } from '../views/table.ts';

export const backup: Command = {
  words: ['backup'],
  summary: 'back up a deployed stack or a group of stacks',
  details: "The archive contains the stack's data and the files it was deployed from.",
  usage: 'STACK | --group GROUP',
  example: 'windlass backup shop',
  arity: [0, 1],
  flags: {
    group: {
      type: 'string',
      value: 'GROUP',
      help: 'back up each stack of the group, plus a group archive that lists them',
    },
  },
  drains: true,
  async run({ io, json, flags, args, surface, now }) {
    const [stack] = args;
    const group = textFlag(flags, 'group');
    if ((stack === undefined) === (group === undefined)) throw new UsageError('specify either a stack or --group');
    const app = await surface();
    const log = (line: string): void => io.words(oneLine(line));
    if (group !== undefined) {
      const result = await app.backupGroup(group, now, log);
      if (json) io.json(result);
      else io.data(result.archive);
      return EXIT.done;
    }
    const result = await app.backup(stack ?? '', now, log);
    if (json) io.json(result);
    else io.data(result.archive);
    return EXIT.done;
  },
};

const STORE_FLAG: Flag = {
  type: 'string',
  value: 'NAME',
  help: 'use this replica from windlass.yaml instead of the main store',
};

export const list: Command = {
  words: ['backups', 'list'],
  summary: 'list archives, newest first',
  usage: '[STACK]',
  example: 'windlass backups list shop',
  arity: [0, 1],
  flags: { store: STORE_FLAG },
  async run({ io, json, flags, args, surface }) {
    const app = await surface('state');
    const [stack] = args;
    const archives = await app.archivesOf(textFlag(flags, 'store')).list(stack);
    const replicas = flags['store'] === undefined ? app.replicas() : [];
    const nowMs = app.house.clock.nowMs();
    if (json) io.json(archives.map(({ listed, ...metadata }) => ({ ...listed, ...metadata })));
    else if (archives.length === 0) io.words('no archives found');
    else
      io.data(
        formatTable(
          [
            'ID',
            'STACK',
            'KIND',
            'AGE',
            'SIZE',
            'TOOK',
            'READ',
            'VERIFIED',
            ...(replicas.length > 0 ? ['REPLICAS'] : []),
          ],
          archives.map(({ listed, wasOf, readAtMs, verifiedAtMs, damagedAtMs, durationMs, replicas: replicaNames }) => [
            listed.id.slice(0, 12),
            formatOwner(listed, wasOf),
            listed.kind === 'archive' ? listed.purpose : listed.kind,
            listed.kind === 'damaged' ? '-' : formatAge(nowMs - listed.madeAtMs),
            listed.kind === 'archive' ? formatSize(listed.sizeBytes) : '-',
            durationMs === null ? '-' : formatTook(durationMs),
            damagedAtMs !== null
              ? `DAMAGED ${formatAge(nowMs - damagedAtMs)} ago`
              : readAtMs === null
                ? 'never'
                : formatAge(nowMs - readAtMs),
            verifiedAtMs === null ? 'never' : formatAge(nowMs - verifiedAtMs),
            ...(replicas.length > 0 ? [replicaNames.join(',') || 'none'] : []),
          ]),
          io.width,
        ),
      );
    const unreadable = archives.flatMap(({ listed, wasOf }) =>
      listed.kind === 'damaged' ? [{ ...listed, wasOf }] : [],
    );
    for (const { id, why, wasOf } of unreadable)
      io.words(`${id.slice(0, 12)}${wasOf === null ? '' : ` of ${oneLine(wasOf)}`} cannot be read: ${oneLine(why)}`);
    const unattributed = unreadable.filter(({ wasOf }) => wasOf === null).length;
    if (stack !== undefined && unattributed > 0)
      io.words(`${plural(unattributed, 'archive')} cannot be read and may belong to ${oneLine(stack)}`);
    for (const { name, failing } of replicas)
      if (failing)
        io.words(
          `replica ${name} has been failing for ${formatAge(nowMs - failing.sinceMs)}: ${failing.code}: ${oneLine(failing.message)}`,
        );
    return archives.some(({ listed, damagedAtMs }) => listed.kind === 'damaged' || damagedAtMs !== null)
      ? EXIT.failed
      : EXIT.done;
  },
};

const formatOwner = (listed: ListedArchive['listed'], lastKnownStack: string | null): string =>
  listed.kind === 'archive'
    ? listed.stack
    : listed.kind === 'group'
      ? `group ${listed.group}`
      : (lastKnownStack ?? 'unreadable');

export const show: Command = {
  words: ['backups', 'show'],
  summary: 'show the manifest of an archive',
  details: 'Lists everything that the archive contains. Secret values are never shown.',
  usage: 'ID',
  example: 'windlass backups show 4be1c2d0c7f1',
  arity: [1, 1],
  flags: { store: STORE_FLAG },
  async run({ io, json, flags, args, surface }) {
    const archives = (await surface('state')).archivesOf(textFlag(flags, 'store'));
    const { read, signedBy } = await archives.show(await archives.find(args[0] ?? ''));
    if (json) {
      io.json({ id: read.id, signedBy, manifest: read.manifest });
      return EXIT.done;
    }
    if (read.kind === 'group') {
      const { group, madeAtMs, windlass, members, edges } = read.manifest;
      io.data(
        [
          `archive    ${read.id}`,
          `group      ${group}`,
          `created    ${new Date(madeAtMs).toISOString()} by Windlass ${windlass}`,
          `signed by  ${signedBy}`,
          ...members.map((member) => `member     ${member.stack}: ${member.archive}`),
          ...edges.map(({ consumer, plug, provider }) => `integrates ${consumer}: ${plug} of ${provider}`),
        ].join('\n'),
      );
      return EXIT.done;
    }
    const { manifest, derived } = read;
    io.data(
      [
        `archive    ${read.id}`,
        `stack      ${manifest.stack}${manifest.app ? ` (app ${manifest.app.name} ${manifest.app.version})` : ''}`,
        `created    ${new Date(manifest.madeAtMs).toISOString()} by Windlass ${manifest.windlass}, ${manifest.purpose}`,
        `revision   ${manifest.revision?.commit ?? 'none'}`,
        `signed by  ${signedBy}`,
        `boot mode  ${manifest.boot.kind}: ${manifest.boot.why}`,
        ...manifest.payloads.map(
          (payload) =>
            `payload    ${payload.kind} ${payload.name}: ${payload.entries.count} entries, ${formatSize(payload.plainBytes)} (${payload.restic ? 'in restic' : `${formatSize(payload.blob.sizeBytes)} stored`}), read by ${payload.way}`,
        ),
        `files      ${manifest.files.length} from git${manifest.app ? `, ${manifest.app.source.length} from the app` : ''}`,
        `secrets    ${manifest.vault.keys.map((secret) => `${secret.scope}/${secret.key}`).join(', ') || 'none'}`,
        ...manifest.notCaptured.map((omission) => `omitted    ${oneLine(omission)}`),
        ...(derived.length > 0
          ? [`derived    ${derived.join(', ')}: not recorded by the older version that created this archive`]
          : []),
      ].join('\n'),
    );
    return EXIT.done;
  },
};

export const verify: Command = {
  words: ['backups', 'verify'],
  summary: 'check the integrity of archives',
  details: 'Reads each archive in full and checks its signature and every digest.',
  usage: 'ID…',
  example: 'windlass backups verify 4be1c2d0c7f1',
  arity: [1, 100],
  flags: { store: STORE_FLAG },
  async run({ io, json, flags, args, surface, now }) {
    const archives = (await surface('state')).archivesOf(textFlag(flags, 'store'));
    const resolved: { readonly id: string; readonly fault: UnreadableArchive['fault'] | null }[] = [];
    // Resolve all IDs first, so that a typo is reported before the slow verification starts.
    for (const idPrefix of args)
      resolved.push(
        await archives.find(idPrefix).then(
          (id) => ({ id, fault: null }),
          (error: unknown) => {
            const unreadable = toUnreadableArchive(error, idPrefix, now);
            if (unreadable.fault.code === 'USAGE') throw error;
            return unreadable;
          },
        ),
      );
    const results: (Verification | UnreadableArchive)[] = [];
    const report = (result: Verification | UnreadableArchive): void => {
      results.push(result);
      if (!json) for (const line of formatVerification(result)) io.data(line);
    };
    try {
      for (const { id, fault } of resolved)
        report(
          fault !== null
            ? { id, fault }
            : await archives.verify(id, now).catch((error: unknown) => toUnreadableArchive(error, id, now)),
        );
    } finally {
      if (json) io.json(results);
    }
    return results.every((result) => 'wrong' in result && result.wrong.length === 0) ? EXIT.done : EXIT.failed;
  },
};

type Verification = Awaited<ReturnType<Surface['archives']['verify']>>;

/** An archive that could not be read. Its integrity is unknown, and the remaining archives are still verified. */
interface UnreadableArchive {
  readonly id: string;
  readonly fault: { readonly code: Fault['code']; readonly message: string; readonly help: string };
}

/** Rethrows the error after a cancellation, so that the remaining archives are skipped. */
function toUnreadableArchive(error: unknown, id: string, signal: AbortSignal): UnreadableArchive {
  if (signal.aborted) throw error;
  const { code, message, help } = asFault(error, 'ARCHIVE_FAILED');
  return { id, fault: { code, message, help } };
}

function formatVerification(result: Verification | UnreadableArchive): readonly string[] {
  const name = result.id.slice(0, 12);
  if ('fault' in result)
    return [
      `${name}: could not be read: ${result.fault.code}: ${oneLine(result.fault.message)}`,
      `  help: ${result.fault.help}`,
    ];
  if (result.wrong.length === 0)
    return [`${name}: ok, ${plural(result.blobs, 'blob')}, ${formatSize(result.sizeBytes)}`];
  return [`${name}: damaged`, ...result.wrong.map((problem) => `  ${problem.kind} ${problem.digest}: ${problem.what}`)];
}

export const drill: Command = {
  words: ['backups', 'drill'],
  summary: 'test that the latest archive of a stack restores',
  details: 'Restores the archive as an isolated temporary stack, runs its `test` hooks and then removes that stack.',
  usage: 'STACK',
  example: 'windlass backups drill shop',
  arity: [1, 1],
  drains: true,
  async run({ io, json, args, surface, now }) {
    const app = await surface();
    const result = await app.drill(args[0] ?? '', now, (line) => io.words(oneLine(line)));
    if (json) io.json(result);
    else io.data(`${result.archive}: verified in ${formatTook(result.durationMs)}: ${result.message}`);
    return EXIT.done;
  },
};

export const prune: Command = {
  words: ['backups', 'prune'],
  summary: 'remove archives that the retention rules do not keep',
  details: 'Applies the `keep` rules. Without --yes, it only shows what would be removed.',
  usage: '[STACK]',
  example: 'windlass backups prune shop --yes',
  arity: [0, 1],
  flags: { yes: { type: 'boolean', help: 'remove the archives instead of only listing them' }, store: STORE_FLAG },
  async run({ io, json, flags, args, surface }) {
    const app = await surface();
    const isConfirmed = flags['yes'] === true;
    const store = textFlag(flags, 'store');
    const archives = app.archivesOf(store);
    const decisions = await archives.prune(await app.fleet(), args[0], isConfirmed);
    if (json) io.json(decisions);
    else
      for (const decision of decisions)
        io.data(
          `${decision.id.slice(0, 12)}  ${decision.stack}  ${decision.isKept ? 'kept' : isConfirmed ? 'removed' : 'would remove'}: ${decision.why.join(', ')}`,
        );
    const unreadable = (await archives.list()).flatMap(({ listed }) => (listed.kind === 'damaged' ? [listed] : []));
    for (const { id, why } of unreadable)
      io.words(
        `cannot prune: archive ${id.slice(0, 12)} is unreadable and may refer to any other archive: ${oneLine(why)}; preview its removal with \`windlass backups remove ${id.slice(0, 12)}${store === undefined ? '' : ` --store ${store}`}\``,
      );
    return unreadable.length === 0 ? EXIT.done : EXIT.failed;
  },
};

export const remove: Command = {
  words: ['backups', 'remove'],
  summary: 'remove archives by ID',
  details: 'Also removes group archives and unreadable archives. Without --yes, it only shows what would be lost.',
  usage: 'ID…',
  example: 'windlass backups remove 4be1c2d0c7f1 --yes',
  arity: [1, 100],
  flags: { yes: { type: 'boolean', help: 'remove the archives instead of only listing them' }, store: STORE_FLAG },
  async run({ io, json, flags, args, surface }) {
    const app = await surface();
    const archives = app.archivesOf(textFlag(flags, 'store'));
    const snapshot = await app.fleet();
    const isConfirmed = flags['yes'] === true;
    const removals = [];
    try {
      for (const idPrefix of args)
        removals.push(await archives.removeOne(snapshot, await archives.find(idPrefix), isConfirmed));
    } finally {
      // Report the completed removals even if a later one fails.
      if (json) io.json(removals);
      else
        for (const { id, what, warnings } of removals) {
          io.data(`${id.slice(0, 12)}  ${isConfirmed ? 'removed' : 'would remove'}: ${oneLine(what)}`);
          for (const warning of warnings) io.data(`  ${warning}`);
        }
    }
    return EXIT.done;
  },
};

export const exportOne: Command = {
  words: ['backups', 'export'],
  summary: 'export an archive to a single file',
  details: 'The file (.bak, or .bkg for a group) can be inspected with `tar` and `sha256sum`.',
  usage: 'ID FILE',
  example: 'windlass backups export 4be1c2d0c7f1 shop.bak',
  arity: [2, 2],
  async run({ io, json, args, surface, now }) {
    const { archives } = await surface('state');
    const [idPrefix = '', path = ''] = args;
    const id = await archives.find(idPrefix);
    const { sizeBytes } = await archives.exportTo(id, path, now);
    const { signedBy } = await archives.show(id);
    if (json) io.json({ id, path, sizeBytes, signedBy });
    else io.data(`${path}: ${formatSize(sizeBytes)}`);
    io.words(`to import it elsewhere: windlass backups import ${path} --trust-key ${signedBy}`);
    return EXIT.done;
  },
};

export const importOne: Command = {
  words: ['backups', 'import'],
  summary: 'import a .bak or .bkg file into the archive store',
  details: 'Every digest and signature is verified first.',
  usage: 'FILE',
  example: 'windlass backups import shop.bak --trust-key BASE64',
  arity: [1, 1],
  flags: {
    'trust-key': {
      type: 'string',
      value: 'KEY',
      help: 'the signing key of the controller that created the archive; see `backups show`',
    },
  },
  async run({ io, json, flags, args, surface, now }) {
    const { archives } = await surface('state');
    const result = await archives.importFrom(args[0] ?? '', textFlag(flags, 'trust-key'), now);
    if (json) io.json(result);
    else io.data(result.id);
    return EXIT.done;
  },
};
