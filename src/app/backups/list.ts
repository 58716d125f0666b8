// Lists archives and reads their manifests.
import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import type { OperationContext } from '../../operations/context.ts';

/** Returns the archives of the named replica, or by default those of the main store. */
export function openArchives(ctx: OperationContext, replica: string | undefined): ArchiveCatalog {
  return new ArchiveCatalog(ctx.deps, replica);
}
