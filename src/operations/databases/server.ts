// Inspects, dumps and replays a database by running its recipe, the shell scripts for that kind of server, in the
// server's container. Messages of faults are published, so the names of tables and the output of tools go only into
// `data.output`.

import { PassThrough } from 'node:stream';
import type { RestoreCaveat } from '../../core/archive/caveats.ts';
import { readAtMost } from '../../core/async/read-at-most.ts';
import {
  type ExtendedDatabase,
  type ExtensionTable,
  parseExtendedDatabases,
} from '../../core/databases/extension-tables.ts';
import { DUMP_END, FAILED_MARK, type Recipe, SHELL_FUNCTIONS } from '../../core/databases/recipe.ts';
import { type Database, RECIPES } from '../../core/databases/recipes.ts';
import { decodeFailure, describeStatement, ReplayInput } from '../../core/databases/replay-input.ts';
import { describeSubscription } from '../../core/databases/subscriptions.ts';
import {
  type CatalogTable,
  describeRowDifferences,
  matchCatalog,
  parseCatalog,
  sumRows,
  type TableRows,
} from '../../core/databases/tables.ts';
import type { SettingsFile } from '../../core/databases/write-ahead-log.ts';
import { oneLine } from '../../core/escape-text.ts';
import { Fault, type FaultCode } from '../../core/fault.ts';
import { plural } from '../../core/plural.ts';
import { formatDuration } from '../../core/spec/duration.ts';
import type { Dependencies } from '../dependencies.ts';

const START_TIMEOUT_MS = 30 * 60_000;
const QUERY_TIMEOUT_MS = 10 * 60_000;
const TRANSFER_TIMEOUT_MS = 24 * 60 * 60_000;
const MAX_ANSWER_BYTES = 32 * 1024 * 1024;
const MAX_OUTPUT_LINES = 20;
const MAX_FAILED_STATEMENTS = 1_000;
const FAILED_STATEMENT = new RegExp(`${FAILED_MARK} ([0-9a-f]+)$`);

export interface ServerFacts {
  readonly version: string;
  readonly dataDirectory: string;
  /** The server's estimate of its data on disk. */
  readonly sizeBytes: number;
  /** The accounts whose password is the one in the container's environment. */
  readonly logins: readonly string[];
  /** What the replay of a dump does not bring back. */
  readonly caveats: readonly RestoreCaveat[];
  /** Set if a dump blocks all writes. */
  readonly dumpLocks?: true;
}

export interface Dump {
  /** A stream that ends without an error is complete. Only then may the other members be called. */
  readonly stream: AsyncIterable<Uint8Array>;
  getTables(): readonly TableRows[];
  getSchemaDigest(): string;
}

interface DumpSummary {
  readonly tables: readonly TableRows[];
  readonly schemaDigest: string;
}

export interface Replayed {
  /** The digest of the replayed dump's schema, as `Dump.getSchemaDigest` gives it. */
  readonly schemaDigest: string;
  /** The statements that failed, each with its error. They name tables, so they must not be published. */
  readonly skipped: readonly string[];
}

interface Command {
  readonly script: string;
  readonly args?: readonly string[];
  readonly stdin?: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
  readonly timeoutMs?: number;
  readonly code: FaultCode;
  /** What the command does, such as "inspect". The message of a failure reads "cannot ACTION database NAME". */
  readonly action: string;
  /**
   * Sees each line of standard error first. It returns true for a line that it has consumed, which then stays out of
   * the error's output.
   */
  readonly takeLine?: (line: string) => boolean;
  /** Turns the tools' last messages into the output of the fault. */
  readonly explain?: (messages: readonly string[]) => readonly string[];
}

const WRITE_SETTINGS = `
cd "$1"
umask 077
owner=$(stat -c %u:%g .)
while IFS=: read -r content path; do
  if [ -f "./$path" ] && [ "$(base64 -w 0 <"./$path")" = "$content" ]; then continue; fi
  case $path in */*) mkdir -p "./\${path%/*}"; chown "$owner" "./\${path%/*}" ;; esac
  printf %s "$content" | base64 -d >"./$path"
  [ "$(id -u)" != 0 ] || chown "$owner" "./$path"
  echo changed
done`;

async function* editDump(dump: AsyncIterable<Uint8Array>, input: ReplayInput): AsyncGenerator<Buffer> {
  for await (const chunk of dump) {
    const edited = input.push(chunk);
    if (edited.length > 0) yield edited;
  }
  yield input.finish();
}

export class DatabaseServer {
  readonly deps: Pick<Dependencies, 'engine' | 'clock'>;
  readonly containerId: string;
  readonly #service: string;
  readonly #recipe: Recipe;
  readonly #signal: AbortSignal;
  #facts: ServerFacts | undefined;

  constructor(deps: DatabaseServer['deps'], containerId: string, { service, kind }: Database, signal: AbortSignal) {
    this.deps = deps;
    this.containerId = containerId;
    this.#service = service;
    this.#recipe = RECIPES[kind];
    this.#signal = signal;
  }

  /** An `obstacle` says why a dump could not bring this server back. */
  async inspect(): Promise<{ readonly facts: ServerFacts } | { readonly obstacle: string }> {
    const command = { script: this.#recipe.scripts.inspect, code: 'DUMP_FAILED', action: 'inspect' } as const;
    const lines = (await this.#query(command)).split('\n');
    const read = (key: string) => lines.flatMap((line) => (line.startsWith(key) ? line.slice(key.length + 1) : []));
    const [[obstacle], [version], [directory]] = [read('obstacle'), read('version'), read('directory')];
    if (obstacle !== undefined) return { obstacle };
    if (!version || !directory?.startsWith('/')) throw this.#createFault(command, 'it names no data directory', lines);
    const sizeBytes = Number(read('bytes')[0]) || 0;
    const caveats = read('subscription').map((fields) => describeSubscription(this.#service, fields));
    this.#facts = {
      version,
      dataDirectory: directory.replace(/\/+$/, ''),
      sizeBytes,
      logins: read('login'),
      caveats,
      ...(read('locks').length > 0 && { dumpLocks: true }),
    };
    return { facts: this.#facts };
  }

  /** Waits for the end of the image's initialization. Throws if the container stops. */
  async waitUntilReady(timeoutMs = START_TIMEOUT_MS): Promise<void> {
    const { clock } = this.deps;
    const untilMs = clock.nowMs() + timeoutMs;
    for (let delayMs = 100; ; delayMs = Math.min(delayMs * 1.5, 1_000)) {
      try {
        await this.#query({ script: this.#recipe.scripts.ready, code: 'REPLAY_FAILED', action: 'connect to' });
        return;
      } catch (error) {
        if (error instanceof Fault && error.data['status'] === 409) {
          const log = await Array.fromAsync(
            this.deps.engine.logs(this.containerId, { tail: MAX_OUTPUT_LINES, signal: this.#signal }),
            ({ text }) => text,
          );
          throw this.#createFault({ code: 'REPLAY_FAILED', action: 'connect to' }, 'its container has stopped', log);
        }
        if (!(error instanceof Fault && error.data['exitCode'] !== undefined) || clock.nowMs() > untilMs) throw error;
        if (error.data['exitCode'] === 127) throw error;
      }
      await clock.sleep(delayMs, this.#signal);
    }
  }

  /** Says why a dump would change or lack some of the server's values, or returns null. It may read whole tables. */
  async findInexactValues(): Promise<string | null> {
    const script = this.#recipe.scripts.inexact;
    if (script === undefined) return null;
    const command = { script, code: 'DUMP_FAILED', action: 'inspect', timeoutMs: TRANSFER_TIMEOUT_MS } as const;
    return (await this.#query(command)).trim() || null;
  }

  /** Lists the databases in which extensions own tables or sequences. It reads the rows that a dump leaves out. */
  async listExtendedDatabases(): Promise<readonly ExtendedDatabase[]> {
    const script = this.#recipe.scripts.listExtensionTables;
    return script === undefined ? [] : this.#readExtensions({ script, action: 'list the extensions of' });
  }

  /** Installs the extensions of another server's database in a new database, and returns the tables that they own. */
  async installExtensions(setup: string): Promise<readonly ExtensionTable[]> {
    const script = this.#recipe.scripts.installExtensions ?? 'false';
    const stdin = [Buffer.from(setup, 'latin1')];
    const [database] = await this.#readExtensions({ script, stdin, action: 'install the extensions of' });
    return database?.tables ?? [];
  }

  async #readExtensions(input: Omit<Command, 'code'>): Promise<readonly ExtendedDatabase[]> {
    const command = { ...input, code: 'DUMP_FAILED', timeoutMs: TRANSFER_TIMEOUT_MS } as const;
    const databases = parseExtendedDatabases(await this.#query(command));
    if (!databases) throw this.#createFault(command, 'its answer is malformed');
    return databases;
  }

  /** Lists the sessions for whose locks a dump of any Windlass process is waiting. */
  async listLockHolders(): Promise<readonly { readonly address: string; readonly isIdle: boolean }[]> {
    const script = this.#recipe.scripts.lockHolders;
    const answer = await this.#query({ script, code: 'DUMP_FAILED', action: 'list the locks of' });
    const lines = [...answer.matchAll(/^(\S+) (idle|busy)$/gm)];
    return lines.map(([, address = '', state]) => ({ address, isIdle: state === 'idle' }));
  }

  dump(): Dump {
    let summary: DumpSummary | undefined;
    const getSummary = (): DumpSummary => {
      if (!summary) throw new Error('the dump has not ended');
      return summary;
    };
    return {
      stream: this.#streamDump((ended) => (summary = ended)),
      getTables: () => getSummary().tables,
      getSchemaDigest: () => getSummary().schemaDigest,
    };
  }

  async *#streamDump(onEnd: (summary: DumpSummary) => void): AsyncGenerator<Buffer> {
    const script = `${this.#recipe.scripts.dump}\necho '${DUMP_END}'`;
    const command = { script, code: 'DUMP_FAILED', action: 'dump', timeoutMs: TRANSFER_TIMEOUT_MS } as const;
    const listTables = () => this.#readCatalog({ code: 'DUMP_FAILED', action: 'list the tables of' });
    const before = await listTables();
    const digester = this.#recipe.createDigester();
    const scanner = this.#recipe.createScanner(digester);
    for await (const chunk of this.#stream(command)) {
      scanner.push(chunk);
      yield chunk;
    }
    const dumped = scanner.finish();
    if (!dumped) throw this.#createFault(command, 'the dump was cut off');
    // The catalog is read again only if it may have changed.
    const isSame = before.length === dumped.size && before.every(({ name }) => dumped.has(name));
    const { tables, missing } = matchCatalog(dumped, before, isSame ? before : await listTables());
    if (missing.length > 0)
      throw this.#createFault(command, `the dump lacks ${plural(missing.length, 'table')} of the server`, missing);
    // A value that a dump cannot hold exactly may have been written since the caller checked, so check again.
    const inexact = await this.findInexactValues();
    if (inexact) throw this.#createFault(command, inexact);
    onEnd({ tables, schemaDigest: digester.finish() });
  }

  /**
   * Deletes everything that the server holds. The `logins` get this container's passwords instead of the dump's. With
   * `skipsFailed`, it goes past the indexes, constraints and materialized views that cannot be built.
   */
  async replay(
    dump: AsyncIterable<Uint8Array>,
    logins: readonly string[] = [],
    { skipsFailed = false } = {},
  ): Promise<Replayed> {
    const command = { timeoutMs: TRANSFER_TIMEOUT_MS, code: 'REPLAY_FAILED', action: 'replay the dump of' } as const;
    const { replay, execute } = this.#recipe.scripts;
    const input = new ReplayInput(this.#recipe, skipsFailed);
    const failed: string[] = [];
    await this.#query({
      ...command,
      script: replay,
      args: logins,
      stdin: editDump(dump, input),
      takeLine(line) {
        const [, hex] = FAILED_STATEMENT.exec(line) ?? [];
        if (hex && failed.length < MAX_FAILED_STATEMENTS) failed.push(decodeFailure(hex));
        return hex !== undefined;
      },
      explain: (messages) => input.explainFailure(messages, skipsFailed ? [] : failed),
    });
    for (const { statement, script } of input.editor.listDeferred())
      await this.#query({ ...command, script: execute ?? 'false', stdin: [Buffer.from(script, 'latin1')] }).catch(
        (error: unknown) => {
          const output = error instanceof Fault ? error.data['output'] : null;
          // An error with a number from 2000 to 2999 is the client's, which has lost the server.
          const message = Array.isArray(output) && output.find((line) => /^ERROR (?!2\d{3} )/.test(line));
          if (!message) throw error;
          failed.push(`${describeStatement(statement)} (${message})`);
        },
      );
    return { schemaDigest: input.digester.finish(), skipped: failed.map(oneLine) };
  }

  async hasTables(): Promise<boolean> {
    return sumRows(await this.#readCatalog({ code: 'DUMP_FAILED', action: 'list the tables of' })).length > 0;
  }

  async countRows(): Promise<readonly TableRows[]> {
    const command = { args: ['count'], code: 'REPLAY_FAILED', action: 'count the rows of' } as const;
    return sumRows(await this.#readCatalog({ ...command, timeoutMs: TRANSFER_TIMEOUT_MS }));
  }

  /** Returns a number for each table that grows with each added column. */
  async countColumns(): Promise<ReadonlyMap<string, number>> {
    const tables = await this.#readCatalog({ args: ['columns'], code: 'REPLAY_FAILED', action: 'list the columns of' });
    return new Map(tables.map(({ name, rows }) => [name, rows]));
  }

  async assertRows(dumped: readonly TableRows[]): Promise<void> {
    const differences = describeRowDifferences(dumped, await this.countRows());
    if (differences.length === 0) return;
    const reason = `it differs from its dump in ${differences.length} of ${plural(dumped.length, 'table')}`;
    throw this.#createFault({ code: 'ROWS_DIFFER', action: 'verify' }, reason, differences);
  }

  async readSettings(): Promise<readonly SettingsFile[]> {
    const script = `cd "$1"
for path in ${this.#recipe.settingsFiles}; do
  if [ -f "./$path" ]; then content=$(base64 -w 0 <"./$path"); printf '%s:%s\\n' "$content" "$path"; fi
done`;
    const args = [await this.findDataDirectory()];
    const output = await this.#query({ script, args, code: 'DUMP_FAILED', action: 'read the settings of' });
    return [...output.matchAll(/^([^:\n]*):(.+)$/gm)].map(([, base64 = '', path = '']) => ({ path, base64 }));
  }

  /**
   * Writes the settings files into the data directory, and returns whether one has changed. The server reads them only
   * when it starts.
   */
  async writeSettings(files: readonly SettingsFile[]): Promise<boolean> {
    const output = await this.#query({
      script: WRITE_SETTINGS,
      args: [await this.findDataDirectory()],
      stdin: files.map(({ path, base64 }) => Buffer.from(`${base64}:${path}\n`)),
      code: 'REPLAY_FAILED',
      action: 'write the settings of',
    });
    return output !== '';
  }

  async findDataDirectory(): Promise<string> {
    const found = this.#facts ? { facts: this.#facts } : await this.inspect();
    if ('obstacle' in found) throw this.#createFault({ code: 'REPLAY_FAILED', action: 'use' }, found.obstacle);
    return found.facts.dataDirectory;
  }

  async #readCatalog(command: Omit<Command, 'script'>): Promise<readonly CatalogTable[]> {
    const tables = parseCatalog(await this.#query({ ...command, script: this.#recipe.scripts.tables }));
    if (!tables) throw this.#createFault(command, 'its answer is malformed');
    return tables;
  }

  /**
   * Runs a script and returns its output. A dot is printed after the script, to tell a complete answer from one that a
   * lost connection has cut short.
   */
  async #query(command: Command): Promise<string> {
    const answer = await readAtMost(
      this.#stream({ ...command, script: `(${command.script}\n)\nprintf .` }),
      MAX_ANSWER_BYTES,
    );
    if (!answer) throw this.#createFault(command, `its answer is larger than ${MAX_ANSWER_BYTES} bytes`);
    const text = answer.toString('utf8');
    if (!/(?:^|\n)\.$/.test(text)) throw this.#createFault(command, 'its answer was cut off');
    return text.slice(0, -1);
  }

  /** Runs a script in the server's container and streams its output. Leaving the iteration early kills the script. */
  async *#stream(command: Command): AsyncGenerator<Buffer> {
    const { script, args = [], stdin, timeoutMs = QUERY_TIMEOUT_MS, takeLine, explain } = command;
    const stdout = new PassThrough({ objectMode: true });
    const abandon = new AbortController();
    const timer = setTimeout(() => abandon.abort(), timeoutMs).unref();
    const errors: string[] = [];
    const running = this.deps.engine
      .exec(this.containerId, {
        command: ['sh', '-euc', `${SHELL_FUNCTIONS}${this.#recipe.prelude}\n${script}`, 'windlass', ...args],
        ...(stdin && { stdin }),
        stdout,
        leavesNoOrphans: true,
        signal: AbortSignal.any([this.#signal, abandon.signal]),
        onLine({ text }) {
          if (takeLine?.(text)) return;
          if (errors.push(text.slice(0, 500)) > MAX_OUTPUT_LINES) errors.shift();
        },
      })
      .finally(() => stdout.end());
    const ended = running.catch(() => {});
    try {
      yield* stdout;
      const { exitCode, timedOut } = await running;
      this.#signal.throwIfAborted();
      if (timedOut) throw this.#createFault(command, `it took more than ${formatDuration(timeoutMs)}`, errors);
      if (exitCode !== 0) {
        const reason =
          exitCode === 127
            ? 'its image lacks a tool for this kind of database'
            : `the database client in its container exited with code ${exitCode}`;
        throw this.#createFault(command, reason, explain?.(errors) ?? errors, { exitCode });
      }
    } finally {
      clearTimeout(timer);
      abandon.abort();
      await ended;
    }
  }

  #createFault(
    { code, action }: Pick<Command, 'code' | 'action'>,
    reason: string,
    output: readonly string[] = [],
    data = {},
  ): Fault {
    return new Fault(code, `cannot ${action} database ${this.#service}: ${reason}`, {
      data: { ...data, service: this.#service, output: output.slice(0, MAX_OUTPUT_LINES).map(oneLine) },
    });
  }
}
