// Writes one archived volume or folder into new storage, from a tar or from a restic snapshot.

import { basename } from 'node:path';
import { sha256Hex } from '../../core/archive/canonical-json.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { Fault } from '../../core/fault.ts';
import { LABELS } from '../../core/state/labels.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import type { Payloads, PayloadTarget, PayloadWritten, WritePayloadOptions } from '../../ports/payloads.ts';
import type { StoredTree } from '../../ports/trees.ts';
import { assertLeasesHeld } from '../../state/lease-scope.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { reportLostMetadata } from './lost-metadata.ts';
import type { RestoreJournal } from './restore-journal.ts';

const REMOVE_TIMEOUT_MS = 10 * 60_000;

export async function writeArchived(
  journal: RestoreJournal,
  host: Payloads,
  expected: PayloadRecord,
  target: PayloadTarget,
  signal: AbortSignal,
): Promise<void> {
  const { store } = requireArchiveTools(journal.ctx.deps).archives;
  const label = target.kind === 'volume' ? `volume ${target.name}` : `folder ${basename(target.path)}`;
  const partial = journal.plan.parts?.find(({ kind, name }) => kind === expected.kind && name === expected.name);
  // If only a part of the data is restored, restic reads only that part, whereas a tar is read to its end.
  const plainBytes = partial && expected.format === 'restic' ? partial.sizeBytes : expected.plainBytes;
  const written = await journal.withProgress((report) => {
    const options: WritePayloadOptions = {
      signal,
      expected: { ...expected, plainBytes },
      part: partial?.part,
      assertOwnership: assertLeasesHeld,
      onProgress: (pass, doneBytes) => report(`${pass} ${label}`, doneBytes, plainBytes),
    };
    if (expected.format !== 'restic')
      return host.write(() => store.readBlob(expected.blob.digest, signal), target, options);
    return store.trees.withTree(expected, signal, async (tree) => {
      try {
        return await host.writeTree(tree, target, options);
      } catch (error) {
        if (!needsRestic(error)) throw error;
        journal.note(`${error.message}; restoring it on another node first`);
        return await journal.temporaryVolumeLock.run(() => writeThroughOtherNode(journal, host, tree, target, options));
      }
    });
  });
  const noun = expected.file === undefined ? target.kind : 'file';
  reportLostMetadata(journal, `${noun} ${expected.name}`, written.notRestored);
}

const needsRestic = (error: unknown): error is Fault => error instanceof Fault && error.data['needsRestic'] === true;

/**
 * Restores a restic snapshot to a node that cannot run restic, such as one with another CPU. The snapshot is restored
 * into a temporary volume on the node that it came from, or else on this host, and sent on as a tar. `restic dump`
 * would lose hard links and pipes.
 */
async function writeThroughOtherNode(
  journal: RestoreJournal,
  host: Payloads,
  tree: StoredTree,
  target: PayloadTarget,
  options: WritePayloadOptions,
): Promise<PayloadWritten> {
  const { ctx, record } = journal;
  const { signal } = options;
  const node = ctx.deps.nodePorts?.has(tree.node) && tree.node !== ctx.node.name ? tree.node : LOCAL_NODE;
  const { payloads } = requireArchiveTools(ctx.unrouted.forNode(node).deps);
  const volume = {
    kind: 'volume',
    // The ID of a move has an @, which the name of a volume must not have.
    name: `windlass-restore-${sha256Hex(record.id).slice(0, 16)}`,
    labels: { [LABELS.restore]: record.id },
  } as const;
  const remove = (): Promise<void> => payloads.removeVolume(volume.name, AbortSignal.timeout(REMOVE_TIMEOUT_MS));
  // An interrupted attempt of this restore may have left the volume.
  await remove();
  const first = await payloads.writeTree(tree, volume, options);
  try {
    // `write` checks the tar against an expected digest, so read the volume once to compute it. The second read gives
    // the same bytes.
    const read = () => payloads.read(volume, { signal, plain: true });
    const { stream, done } = read();
    for await (const _ of stream);
    const expected = { ...(await done), format: 'tar' } as const;
    const { way, notRestored } = await host.write(() => read().stream, target, {
      ...options,
      part: undefined,
      expected,
    });
    return { way, notRestored: [...new Set([...first.notRestored, ...notRestored])] };
  } finally {
    await remove();
  }
}
