// Adapts a dump of PostgreSQL to its replay, by adding calls of the functions in postgres-helpers.ts. A dump runs with an
// empty search path and loads its tables in the order of their names, which the functions of many applications do not
// expect. The editor adds no command of psql, because a dump forbids those with `\restrict`.
import { POSTGRES_HELPERS } from './postgres-helpers.ts';
import { QUALIFIED_NAME } from './postgres-scanner.ts';
import type { DeferredStatement, DumpEditor } from './recipe.ts';

const END_OF_DATABASE = /^(?:\\connect |-- PostgreSQL database dump complete)/;
const CREATE_TABLE = /^CREATE (?:UNLOGGED )?TABLE /;
/** Statements that build indexes, constraints and materialized views from the rows, and those that depend on them. */
const DERIVED = new RegExp(
  `^(?:CREATE (?:UNIQUE )?INDEX|ALTER INDEX|COMMENT ON (?:INDEX|CONSTRAINT)|REFRESH MATERIALIZED VIEW|ALTER (?:TABLE|DOMAIN) (?:ONLY )?${QUALIFIED_NAME}\\s+(?:ADD CONSTRAINT|CLUSTER ON|REPLICA IDENTITY USING INDEX)) `,
);
const COLUMN_OPTIONS = new RegExp(
  `^(ALTER (?:FOREIGN )?TABLE ONLY ${QUALIFIED_NAME} ALTER COLUMN "(?:[^"]|"")+" SET )\\((.*)\\);\\n$`,
);

/**
 * Leaves out `pg_attver`, in which a server keeps a position in its own write-ahead log as the version of a column. A
 * `pg_dump` that is older than this option writes it as if a user had set it, and the server of that release rejects
 * it. A newer server ignores it, and gives each new column a version itself. See PostgreSQL's README.attver.md.
 */
function dropColumnVersion(statement: string): string {
  const [, start, list = ''] = COLUMN_OPTIONS.exec(statement) ?? [];
  if (start === undefined) return statement;
  const options = list.split(', ').filter((option) => !option.startsWith('pg_attver='));
  return options.length === 0 ? '' : `${start}(${options.join(', ')});\n`;
}

const call = (helper: string, argument: string | boolean): string =>
  `SELECT pg_temp.windlass_${helper}(${argument});\n`;
const setPath = (value: string): string => `SELECT pg_catalog.set_config('search_path', ${value}, false);\n`;

function quoteStatement(statement: string): string {
  let tag = '$windlass$';
  while (statement.includes(tag)) tag = `${tag.slice(0, -1)}_$`;
  return `${tag}${statement.trimEnd()}${tag}`;
}

/** What the editor has sent to the session of one database. */
interface Session {
  hasHelpers?: boolean;
  hasNewFunctions?: boolean;
  hasAllPaths?: boolean;
  hasDeferredChecks?: boolean;
  isCopying?: boolean;
}

export class PostgresEditor implements DumpEditor {
  readonly #skipsFailed: boolean;
  #session: Session = {};

  constructor(skipsFailed: boolean) {
    this.#skipsFailed = skipsFailed;
  }

  edit(statement: string): string {
    if (END_OF_DATABASE.test(statement)) return this.finish() + statement;
    if (/^(?:\n|--)/.test(statement)) return statement;
    if (statement.startsWith('COPY ')) return this.#startCopying() + statement;
    return this.#stopCopying() + this.#editDefinition(statement);
  }

  #editDefinition(statement: string): string {
    if (/^CREATE (?:FUNCTION|EXTENSION) /.test(statement)) this.#session.hasNewFunctions = true;
    // An event trigger must not record the rest of the replay.
    if (statement.startsWith('CREATE EVENT TRIGGER ')) return `SET session_replication_role = replica;\n${statement}`;
    if (DERIVED.test(statement))
      return this.#prepare(statement.startsWith('REFRESH ')) + call('attempt', quoteStatement(statement));
    // The server inlines the functions of generated columns and partition keys when it creates the table.
    if (CREATE_TABLE.test(statement) && / GENERATED ALWAYS AS \(|\nPARTITION BY /.test(statement))
      return this.#prepare() + call('run', quoteStatement(statement));
    return dropColumnVersion(statement);
  }

  /** Defines the helpers, and gives a search path to the functions that lack one. */
  #prepare(needsAllPaths = false): string {
    const session = this.#session;
    const helpers = session.hasHelpers ? '' : POSTGRES_HELPERS;
    const isDue = session.hasNewFunctions || (needsAllPaths && !session.hasAllPaths);
    session.hasHelpers = true;
    session.hasNewFunctions = false;
    session.hasAllPaths ||= needsAllPaths;
    return helpers + (isDue ? call('set_paths', needsAllPaths) : '');
  }

  /** COPY names its table in full, so a search path changes only what the functions of domains and columns find. */
  #startCopying(): string {
    const session = this.#session;
    if (session.isCopying) return '';
    const checks = session.hasDeferredChecks ? '' : call('defer_checks', this.#skipsFailed);
    session.hasDeferredChecks = true;
    session.isCopying = true;
    return this.#prepare() + checks + setPath('pg_temp.windlass_path()');
  }

  #stopCopying(): string {
    if (!this.#session.isCopying) return '';
    this.#session.isCopying = false;
    return setPath("''");
  }

  finish(): string {
    const text = this.#session.hasHelpers
      ? this.#stopCopying() + this.#prepare(true) + call('finish', this.#skipsFailed)
      : '';
    this.#session = {};
    return text;
  }

  listDeferred(): readonly DeferredStatement[] {
    return [];
  }
}
