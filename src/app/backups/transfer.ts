// Exports and imports an archive as a single file on this host.

import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import type { OperationContext } from '../../operations/context.ts';
import { withTransferMeter } from '../../operations/transfer-meter.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { Call } from '../call.ts';
import { warnIfVolatile } from '../system/volatile-path.ts';
import { acceptDefaultStore } from './accept.ts';

export interface ArchiveExportInput {
  readonly id: string;
  readonly path: string;
}

export interface ArchiveExportResult extends ArchiveExportInput {
  readonly sizeBytes: number;
  readonly signedBy: string;
}

export interface ArchiveImportInput {
  readonly path: string;
  /** Another controller's signing key, which is added to the trusted keys permanently. */
  readonly trustKey?: string | undefined;
}

export type ArchiveImportResult = Awaited<ReturnType<ArchiveBackend['importFrom']>>;

export async function exportArchiveFile(
  ctx: OperationContext,
  { id: prefix, path }: ArchiveExportInput,
  call: Call,
): Promise<ArchiveExportResult> {
  const catalog = new ArchiveCatalog(ctx.deps);
  const id = await catalog.find(prefix);
  const { sizeBytes } = await withTransferMeter(ctx.deps.clock, call, (report) =>
    catalog.exportTo(id, path, call.signal, report),
  );
  await warnIfVolatile(ctx, path, call);
  const { signedBy } = await catalog.show(id);
  return { id, path, sizeBytes, signedBy };
}

export async function importArchiveFile(
  ctx: OperationContext,
  { path, trustKey }: ArchiveImportInput,
  call: Call,
): Promise<ArchiveImportResult> {
  await acceptDefaultStore(ctx, call.note);
  return withTransferMeter(ctx.deps.clock, call, (report) =>
    new ArchiveCatalog(ctx.deps).importFrom(path, trustKey, call.signal, report),
  );
}
