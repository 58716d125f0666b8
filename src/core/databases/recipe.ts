// What Windlass must know about one kind of database server. Operations use nothing else.

export const DATABASE_KINDS = ['postgres', 'mariadb', 'mysql'] as const;
export type DatabaseKind = (typeof DATABASE_KINDS)[number];

export interface Database {
  readonly service: string;
  readonly kind: DatabaseKind;
}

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
     * password, and an `obstacle` for each reason why a dump could not bring the server back.
     */
    readonly inspect: string;
    /**
     * Prints `NAME COUNTED_AS ROWS` for each table, with the names in hex. `COUNTED_AS` is `-` for an extension's table.
     * `ROWS` is 0 unless the argument is `count`.
     */
    readonly tables: string;
    readonly dump: string;
    /** Replaces all that the server holds with the dump on standard input. The arguments are the logins of `inspect`. */
    readonly replay: string;
  };
  createScanner(): DumpScanner;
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
