// Compares the databases of a rehearsal's copies before and after the update. The message of a fault is published, so
// the names of tables and their row counts go only into `data.output`.
import {
  type DataLoss,
  findDeletions,
  findFreshStarts,
  indexRows,
  isFilling,
  type ServerTable,
  toId,
} from '../../core/databases/data-loss.ts';
import { listDatabases } from '../../core/databases/declared.ts';
import type { Database } from '../../core/databases/recipes.ts';
import { describeLostTables, findShrunkenTables, listShrunken } from '../../core/databases/shrunken-tables.ts';
import { judgeUpdate } from '../../core/databases/tables.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import type { OperationContext } from '../context.ts';
import { findServer } from '../databases/find-server.ts';
import type { DatabaseServer } from '../databases/server.ts';
import { type SqliteChanges, type SqliteWatch, watchSqliteFiles } from '../databases/sqlite-watch.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { type CopyOptions, type Member, toCopyName } from '../restore/drill/copies.ts';

/** A server without a health check may still be starting after its deploy. */
const READY_TIMEOUT_MS = 2 * 60_000;
const QUICK_COUNT_MS = 2_000;
const RECOUNT_PAUSE_MS = 5_000;
/** A table that has not grown for this long has stopped filling. */
const MAX_FILLING_PAUSE_MS = 10_000;
const MAX_SHOWN_TABLES = 10;

interface Watched {
  readonly label: string;
  readonly database: Database;
  /** The copy of the other stack that runs the server, or null for a server of the updated stack. */
  readonly provider: Desired | null;
  /** Null for a server that the update adds. */
  before: readonly ServerTable[] | null;
  isMarked?: boolean;
}

export class TableWatch {
  /** The tables that the update dropped or shrank. */
  lost: readonly string[] = [];
  /** What looks like a start afresh, but not enough to hold the update. */
  freshStarts: readonly string[] = [];
  /** The databases that could not be compared. */
  readonly gaps: string[] = [];
  /** How long after the first count the latest loss showed. */
  lostAfterMs = 0;
  #countedAtMs = 0;
  readonly #watched: Watched[] = [];
  /** The copy's services before the update. */
  #services: readonly DesiredService[] = [];
  #losses: readonly DataLoss[] = [];
  /** The losses that deleting rows from tables does not explain. */
  #otherLosses: readonly DataLoss[] = [];
  /** The first count of the databases that the latest count has reached too. */
  #compared: readonly ServerTable[] = [];
  #latest: readonly ServerTable[] = [];
  readonly #lowest = new Map<string, number>();
  /** When a count last showed a shrunken table filling. */
  #grewAtMs = 0;
  /** A failed count is reported last, so that it hides neither a broken page nor the result of another count. */
  #obstacle: string | null = null;
  /** From when a second count is worth its time. Null until the first comparison. */
  #recountFromMs: number | null = null;
  #sqlite: SqliteWatch | undefined;
  #files: SqliteChanges = { freshStarts: [], before: [], after: [], uncounted: [] };

  /** Whether the latest count shows a loss that holds the update. */
  get hasLoss(): boolean {
    return this.#losses.some(({ holdsUpdate }) => holdsUpdate);
  }

  /** Whether the update would pass if the old version turned out to shrink the same tables. */
  get hasOnlyShrunkenTables(): boolean {
    const shrunken = listShrunken(this.#compared, this.#latest);
    return this.hasLoss && !this.#findLosses(shrunken).some(({ holdsUpdate }) => holdsUpdate);
  }

  /** Judges the update again, without the tables that have shrunk under the old version alone, which `control` has counted. */
  excuse(control: TableWatch): Fault | undefined {
    this.#losses = this.#findLosses(listShrunken(this.#compared, control.#listFirstCounts()));
    return this.#findFault();
  }

  #listFirstCounts(): readonly ServerTable[] {
    return [...this.#watched.flatMap(({ before }) => before ?? []), ...(this.#sqlite?.before ?? [])];
  }

  #findLosses(excused: readonly ServerTable[] = []): readonly DataLoss[] {
    const counts = indexRows(excused);
    const [before, after] = [
      this.#compared,
      this.#latest.map((table) => ({ ...table, rows: counts.get(toId(table)) ?? table.rows })),
    ];
    // The rule for whole databases also holds dropped tables, and applies only to the servers that the stack declares.
    const files = new Set([...this.#files.before, ...this.#files.after].map(toId));
    const isOfServer = (table: ServerTable): boolean => !files.has(toId(table));
    const deletions = findDeletions(before.filter(isOfServer), after.filter(isOfServer));
    return [...deletions, ...this.#otherLosses, ...findShrunkenTables(before, after, this.#lowest)];
  }

  async countBefore(ctx: OperationContext, planned: EvaluatedStack, members: readonly Member[], signal: AbortSignal) {
    const findCopy = (stack: string) => ctx.deps.store.applied(toCopyName(ctx, stack))?.desired;
    const counts = members.flatMap(({ stack, manifest }) => {
      const [copy, isOwn] = [findCopy(stack), stack === planned.name];
      const declared = isOwn ? planned.stack : planned.snapshot.fleet.stacks.get(stack);
      const databases: readonly Database[] = declared ? listDatabases(declared) : (manifest.databases ?? []);
      return databases.map(async (database) => {
        if (!copy) return;
        const label = isOwn ? database.service : `${stack}/${database.service}`;
        const watched: Watched = { label, database, provider: isOwn ? null : copy, before: null };
        if (!hasService(copy, database)) return this.#watched.push(watched);
        const server = await findServer(ctx, copy, database, signal);
        const [before, wasMarked] = await Promise.all([count(server, label), server && isOwn ? mark(server) : null]);
        if (before) return this.#watched.push({ ...watched, before, isMarked: wasMarked !== null });
        return this.gaps.push(`the tables of database ${label} are not compared, because it cannot be queried`);
      });
    });
    this.#services = findCopy(planned.name)!.services;
    const servers = listDatabases(planned.stack).map(({ service }) => service);
    const files = watchSqliteFiles(ctx, findCopy(planned.name)!, servers, signal);
    [this.#sqlite] = await Promise.all([files, ...counts]);
    this.#countedAtMs = ctx.deps.clock.nowMs();
  }

  /**
   * Throws ROWS_DIFFER if a database has come up without its data. With `trustsFiles`, other files count as the same
   * data, as after an upgrade, which has compared their rows.
   */
  async compare(ctx: OperationContext, desired: Desired, trustsFiles: boolean, signal: AbortSignal): Promise<void> {
    const startedAtMs = ctx.deps.clock.nowMs();
    const remaining = this.#watched.filter(({ provider, database }) => hasService(provider ?? desired, database));
    const counts = remaining.map(async ({ label, database, provider, before, isMarked }) => {
      const server = await findServer(ctx, provider ?? desired, database, signal);
      if (before && this.#recountFromMs === null) await server?.waitUntilReady(READY_TIMEOUT_MS).catch(ignoreFault);
      const needsMark = !trustsFiles && provider === null && isMarked;
      const [after, hasMark] = await Promise.all([count(server, label), server && needsMark ? mark(server) : null]);
      if (before && !after) this.#obstacle = `cannot count the rows of database ${label} after the update`;
      if (!before || !server || !after) return { label, before: [], after: after ?? [], isEmpty: false };
      const hasSameFiles = trustsFiles || provider !== null || hasMark;
      return { label, before, after, isEmpty: judgeUpdate(before, after, hasSameFiles).isEmpty };
    });
    const [files, ...servers] = await Promise.all([this.#sqlite!.compare(desired), ...counts]);
    // A count that has missed a file must not clear the loss that an earlier one has seen.
    const missesFile = this.hasLoss && files.uncounted.length > this.#files.uncounted.length;
    if (missesFile || (this.#obstacle && this.#recountFromMs !== null)) return;
    const [before, after] = [servers.flatMap(({ before }) => before), servers.flatMap(({ after }) => after)];
    this.lost = [
      ...servers.flatMap(({ label, before, after }) =>
        describeLostTables(before, after).map((line) => `${label}: ${line}`),
      ),
      ...describeLostTables(files.before, files.after),
    ];
    const freshStarts = findFreshStarts(before, after, addsInstance(this.#services, desired.services));
    this.#otherLosses = [...freshStarts, ...files.freshStarts];
    this.#files = files;
    before.push(...files.before);
    after.push(...files.after);
    if (isFilling(before, this.#latest, after)) this.#grewAtMs = ctx.deps.clock.nowMs();
    [this.#compared, this.#latest] = [before, after];
    for (const [id, rows] of indexRows(after)) this.#lowest.set(id, Math.min(rows, this.#lowest.get(id) ?? rows));
    const losses = this.#findLosses();
    if (losses.length > this.#losses.length) this.lostAfterMs = ctx.deps.clock.nowMs() - this.#countedAtMs;
    this.#losses = losses;
    const tookMs = ctx.deps.clock.nowMs() - startedAtMs;
    this.#recountFromMs = tookMs < QUICK_COUNT_MS || this.#losses.length > 0 ? 0 : startedAtMs + 2 * tookMs;
    const empty = servers.find(({ isEmpty }) => isEmpty);
    const data = { output: this.lost.slice(0, MAX_SHOWN_TABLES) };
    if (empty)
      throw new Fault('ROWS_DIFFER', `database ${empty.label} came up without its tables or their rows`, { data });
  }

  /** Counts again while a loss would hold the update and a shrunken table is filling, as one that is reloaded does. */
  async awaitRefill(ctx: OperationContext, copy: EvaluatedStack, { signal, note }: CopyOptions): Promise<void> {
    if (!this.hasLoss || this.#latest.length === 0) return;
    const { clock, settings } = ctx.deps;
    const deadlineMs = clock.nowMs() + (copy.stack.timeoutMs ?? settings.timeoutMs);
    const obstacle = this.#obstacle;
    this.#grewAtMs = clock.nowMs();
    note?.('rows are missing on the copy; counting again, in case they are still being loaded');
    while (this.hasLoss && clock.nowMs() < Math.min(deadlineMs, this.#grewAtMs + MAX_FILLING_PAUSE_MS)) {
      await clock.sleep(Math.min(RECOUNT_PAUSE_MS, deadlineMs - clock.nowMs()), signal);
      // A count fails if a table is replaced meanwhile, and the next one may work.
      this.#obstacle = obstacle;
      await this.compare(ctx, copy.resolved.desired, true, signal);
    }
  }

  /**
   * Throws ROWS_DIFFER if the update has deleted data or started afresh. An application may migrate until its first
   * answer, so the rows are counted again, unless `test` hooks may have changed them or a slow count has only just ended.
   */
  async judge(ctx: OperationContext, copy: EvaluatedStack, hasTests: boolean, options: CopyOptions): Promise<void> {
    if (!hasTests && ctx.deps.clock.nowMs() >= this.#recountFromMs!) {
      await this.compare(ctx, copy.resolved.desired, true, options.signal);
      await this.awaitRefill(ctx, copy, options);
    }
    this.freshStarts = this.#losses.flatMap(({ holdsUpdate, detail }) => (holdsUpdate ? [] : detail));
    this.gaps.push(
      ...this.#files.uncounted.map((path) => `the rows of ${path} are not compared, because it cannot be counted`),
    );
    const fault = this.#findFault();
    if (fault) throw fault;
  }

  #findFault(): Fault | undefined {
    const held = this.#losses.filter(({ holdsUpdate }) => holdsUpdate);
    const output = [...held.map(({ detail }) => detail), ...this.lost].slice(0, MAX_SHOWN_TABLES);
    if (held[0]) return new Fault('ROWS_DIFFER', held[0].summary, { data: { output, isDataLoss: true } });
    return this.#obstacle ? new Fault('REHEARSAL_INCONCLUSIVE', this.#obstacle) : undefined;
  }
}

const hasService = ({ services }: Desired, { service }: Database): boolean =>
  services.some(({ name }) => name === service);

/** Whether the update adds a service with the image of one that stays, as a second instance of the application has. */
function addsInstance(before: readonly DesiredService[], after: readonly DesiredService[]): boolean {
  const isKept = ({ name }: DesiredService): boolean => before.some((old) => old.name === name);
  const images = new Set(after.filter(isKept).map(({ image }) => image));
  return after.some((service) => !isKept(service) && !service.oneShot && images.has(service.image));
}

async function count(server: DatabaseServer | null, label: string): Promise<readonly ServerTable[] | null> {
  const [tables, columns] = await Promise.all([
    server?.countRows().catch(ignoreFault),
    server?.countColumns().catch(ignoreFault),
  ]);
  return tables?.map((table) => ({ ...table, server: label, columns: columns?.get(table.name) })) ?? null;
}

/**
 * Leaves a marker file in the copy's data directory, which shows later whether the server still runs on the same
 * files. Returns whether the marker was there already, or null if that cannot be told.
 */
const mark = (server: DatabaseServer): Promise<boolean | null> =>
  server.writeSettings([{ path: '.windlass-rehearsal', base64: '' }]).then((isNew) => !isNew, ignoreFault);
