// Compares the database tables of a rehearsal's copy before and after the update.
import type { Database } from '../../core/databases/recipe.ts';
import { judgeUpdate, type TableRows } from '../../core/databases/tables.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { OperationContext } from '../context.ts';
import { findServer } from '../databases/find-server.ts';
import type { DatabaseServer } from '../databases/server.ts';

/** A server without a health check may still be starting after its deploy. */
const READY_TIMEOUT_MS = 2 * 60_000;

export class TableWatch {
  /** The tables that the update dropped or emptied. */
  readonly lost: string[] = [];
  /** The databases that could not be compared. */
  readonly gaps: string[] = [];
  readonly #before = new Map<Database, { readonly tables: readonly TableRows[]; readonly isMarked: boolean }>();

  async countBefore(ctx: OperationContext, desired: Desired, databases: readonly Database[], signal: AbortSignal) {
    for (const database of databases) {
      if (!desired.services.some(({ name }) => name === database.service)) continue;
      const server = await findServer(ctx, desired, database, signal);
      const tables = await server?.countRows().catch(ignoreFault);
      if (!server || !tables) this.#addGap(database);
      else this.#before.set(database, { tables, isMarked: (await this.#mark(server)) !== null });
    }
  }

  /**
   * Throws ROWS_DIFFER if a database has come up without its data. After an upgrade, the new files count as the same
   * data, because the upgrade has compared their rows.
   */
  async compare(ctx: OperationContext, desired: Desired, isUpgrade: boolean, signal: AbortSignal): Promise<void> {
    for (const [database, before] of this.#before) {
      const server = await findServer(ctx, desired, database, signal);
      const counting = server?.waitUntilReady(READY_TIMEOUT_MS).then(() => server.countRows());
      const after = await counting?.catch(ignoreFault);
      if (!server || !after)
        throw new Fault(
          'REHEARSAL_INCONCLUSIVE',
          `cannot count the rows of database ${database.service} after the update`,
        );
      const hasSameFiles = isUpgrade || (before.isMarked ? await this.#mark(server) : null);
      const { lost, isEmpty } = judgeUpdate(before.tables, after, hasSameFiles);
      this.lost.push(...lost.map((line) => `${database.service}: ${line}`));
      if (isEmpty)
        throw new Fault('ROWS_DIFFER', `database ${database.service} came up without its tables or their rows`);
    }
  }

  /**
   * Leaves a marker file in the copy's data directory, which shows later whether the server still runs on the same
   * files. Returns whether the marker was there already, or null if that cannot be told.
   */
  #mark(server: DatabaseServer): Promise<boolean | null> {
    return server.writeSettings([{ path: '.windlass-rehearsal', base64: '' }]).then((isNew) => !isNew, ignoreFault);
  }

  #addGap({ service }: Database): void {
    this.gaps.push(`the tables of database ${service} are not compared, because it cannot be queried`);
  }
}
