// What Windlass must know about one kind of database server. Operations use nothing else.
import type { ClientCommand, ClientInput } from '../opened-backup/client-commands.ts';

/**
 * - `server`: an image of this name is certainly a database server.
 * - `dumped`: an image of exactly this name, without an ending, can be dumped.
 * - `storage`: the data folder of an image or service with this word in its name holds a database.
 * - `cache`: it is a cache or a search index, and so may not be the application's main database.
 */
export type Trait = 'server' | 'dumped' | 'storage' | 'cache';

export interface Product {
  readonly names: readonly string[];
  /** A pattern for what may follow the name in a server's image. */
  readonly ending?: string;
  readonly traits: readonly Trait[];
}

/** What a Compose file shows of a service whose image has an unknown name. */
interface ServiceClues {
  readonly image: string;
  mounts(folder: RegExp): boolean;
  sets(variable: RegExp): boolean;
}

/** Receives every byte of a dump, in order. */
export interface DumpListener {
  /**
   * Receives one statement, with one character for each byte. A comment, a blank line and the text that introduces
   * rows, such as `INSERT INTO t VALUES`, also count as statements.
   */
  onStatement(text: string): void;
  onRows?(bytes: Buffer): void;
  /**
   * Asks for text to be inserted at the current position in the rows, without which a value would be read back changed.
   */
  onMissingText?(text: string): void;
}

/** Digests the definitions of a dump, without what changes in ordinary use: counters, passwords and partitions. */
export interface SchemaDigester extends DumpListener {
  /** Returns a SHA-256 in hex. */
  finish(): string;
}

/** Adapts the statements of a dump on their way to a server. Stored dumps stay as the server's tool wrote them. */
export interface DumpEditor {
  /** Returns the text that takes the statement's place. */
  edit(statement: string): string;
  /** Returns the text that follows the dump. */
  finish(): string;
  /** The indexes and constraints that were taken out of the dump, in the order in which to add them. */
  listDeferred(): readonly DeferredStatement[];
}

export interface DeferredStatement {
  readonly statement: string;
  /** The input for the recipe's `execute`, which has the statement and what must precede it. */
  readonly script: string;
}

/** The replay prints this word for each statement that failed without ending it, followed by a description in hex. */
export const FAILED_MARK = 'windlass-failed';

/** Counts the rows of a dump while it passes. */
export interface DumpScanner {
  push(chunk: Buffer): void;
  /** Returns the rows by table, or null if the dump lacks its end. */
  finish(): ReadonlyMap<string, number> | null;
}

/**
 * The scripts are constants that `sh -eu` runs in the server's container, after the `prelude`. They take the credentials
 * from the container's environment, so these appear in no argument list and never reach Windlass.
 */
export interface Recipe {
  /** The products that the recipe's client can talk to. */
  readonly products: readonly Product[];
  /** An application with a built-in server mounts the same folders, but has none of the official image's variables. */
  isBuiltOnOfficialImage(service: ServiceClues): boolean;
  /** What a dump does to the server that it is fed to. */
  readonly dumpEffect: string;
  /** Whether a request upgrades the server's files. Windlass can do that only with the tools of PostgreSQL. */
  readonly isUpgradedByRequest: boolean;
  /** Whether the server may archive a write-ahead log as PostgreSQL does, which a restore must then take care of. */
  readonly mayArchiveLog: boolean;
  /** Returns what to add to the command of a server that runs without a network. */
  listIsolationArgs(command: readonly string[]): readonly string[];
  /** Lists the shortest command first. Only the running server can tell which of them work. */
  listClientCommands(input: ClientInput): readonly ClientCommand[];
  /** The arguments with which a client only logs in and exits. */
  readonly loginTest: readonly string[];
  /** Matches a client's error if the server is still starting, and not if the login is wrong. */
  readonly startingError: RegExp;
  /** Where the official image keeps its data. A running server is asked instead. */
  findDataDirectory(environment: Readonly<Record<string, string | null | undefined>>): string;
  /** Shell patterns for the files in the data directory that hold settings, which no dump contains. */
  readonly settingsFiles: string;
  /** The accounts whose password the container's environment may hold, as `inspect` names them. */
  readonly logins: readonly string[];
  readonly prelude: string;
  readonly scripts: {
    /** Succeeds once the real server answers, and not the temporary one behind which the image runs its init scripts. */
    readonly ready: string;
    /**
     * Prints lines of `KEY VALUE`: `version`, `directory`, `bytes`, a `login` for each account that accepts the container's
     * password, `subscription DATABASE NAME HAS_SLOT` for each logical subscription, with the names in hex, and an
     * `obstacle` for each reason why a dump could not bring the server back. `locks` says that a dump blocks writes.
     */
    readonly inspect: string;
    /**
     * Prints `NAME COUNTED_AS ROWS` for each table, with the names in hex. `COUNTED_AS` is `-` for an extension's table.
     * `ROWS` is 0 unless the argument is `count`. With `columns`, it is a number that grows with each added column.
     */
    readonly tables: string;
    readonly dump: string;
    /**
     * Prints `ADDRESS STATE` for each network session whose lock a running dump waits for, directly or behind another
     * session. `STATE` is `idle` if the session has run no statement for five seconds, and otherwise `busy`.
     */
    readonly lockHolders: string;
    /** Replaces all that the server holds with the dump on standard input. The arguments are the logins of `inspect`. */
    readonly replay: string;
    /** Runs the statements on standard input. Only a recipe whose editor defers statements has it. */
    readonly execute?: string;
    /** Prints why a dump would change or lack some value, or nothing. A recipe whose dumps are always exact lacks it. */
    readonly inexact?: string;
    /** Prints what `parseExtendedDatabases` reads. A recipe for a server without extensions lacks it. */
    readonly listExtensionTables?: string;
    /** Runs the `setup` on standard input in a new database, and prints its tables as `listExtensionTables` does. */
    readonly installExtensions?: string;
  };
  /** Captures the line of the replay's input in an error message of the client. */
  readonly errorLine: RegExp;
  /** Matches a line of the dump tool's output if it has given up waiting for a lock. */
  readonly lockTimeout: RegExp;
  createScanner(listener?: DumpListener): DumpScanner;
  createDigester(): SchemaDigester;
  /** With `skipsFailed`, an index or constraint that cannot be built does not fail the replay. */
  createEditor(skipsFailed: boolean): DumpEditor;
}

/** The last line of every dump. A lost connection can look like the end of the output. */
export const DUMP_END = '-- Windlass: end of the dump';

/** `setting NAME...` prints the first of these variables that is set, directly or through `NAME_FILE`. */
export const SHELL_FUNCTIONS = `
setting() {
  for name; do
    eval "value=\\\${$name:-} file=\\\${\${name}_FILE:-}"
    if [ -n "$value" ]; then printf %s "$value"; return; fi
    if [ -n "$file" ]; then cat "$file"; return; fi
  done
}
obstacle() { printf 'obstacle %s\\n' "$1"; exit; }
`;
