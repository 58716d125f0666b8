// The programs about which `quiesce: auto` needs no evidence from a stop, or would be misled by it. A server is listed only
// if a stop may miss its need: an idle stop saves nothing, what it saves looks like a checkpoint, or it needs a signal of
// its own when a script has started it.
import { posix } from 'node:path';
import {
  findRedisPersistence,
  hasDatedDragonflySnapshots,
  hasMosquittoPersistence,
  type ServerFacts,
} from './server-settings.ts';

/** Files that are looked for by name, in at most `depth` levels of folders. A name may have wildcards. */
export interface FileSearch {
  readonly names: readonly string[];
  readonly depth: number;
}

export interface KnownServer {
  /** Matches the file name of the server's program. */
  readonly program: RegExp;
  /** If set, the server needs a stop only if its data has such a file. */
  readonly onlyWith?: FileSearch;
  /** If set, it tells from the server's settings whether a stop is needed. In doubt, it answers true. */
  readonly needsStop?: (facts: ServerFacts) => Promise<boolean> | boolean;
  /** Completes the sentence "SERVICE was stopped, because". */
  readonly reason: string;
  /** Returns a side effect that each stop has with the server's settings, and its cure. */
  readonly findStopWarning?: (facts: ServerFacts) => Promise<string | null>;
}

/** A database may lie deep inside the one volume of an image that has several programs. */
const DATABASE_DEPTH = 8;
const REDIS = /^(?:redis|valkey|keydb|redict)-server$/;

export const KNOWN_SERVERS: readonly KnownServer[] = [
  {
    program: REDIS,
    // A server that persists nothing would only lose its keys by a stop.
    needsStop: async (facts) => (await findRedisPersistence(facts, REDIS)) === 'snapshots',
    reason: 'Redis and its forks save their latest writes only on exit, unless they are started with `appendonly yes`',
  },
  {
    program: /^dragonfly$/,
    // An empty `dbfilename` turns the snapshots off.
    needsStop: ({ commandLines }) =>
      commandLines.some((line) => !/ --?dbfilename(?:=(?:""|'')?(?: |$)| +-| *$)/.test(line)),
    reason: 'Dragonfly saves its latest writes only on exit',
    findStopWarning: async (facts) =>
      (await hasDatedDragonflySnapshots(facts))
        ? 'each stop of Dragonfly leaves another snapshot in its data; to keep only one, send it `CONFIG SET dbfilename dump` and `SAVE`, and then add `--dbfilename=dump` to its command'
        : null,
  },
  {
    program: /^mosquitto$/,
    needsStop: hasMosquittoPersistence,
    reason: 'Mosquitto saves its latest retained and queued messages only on exit',
  },
  {
    program: /^(?:postgres|postmaster)$/,
    // Each unlogged table, index and sequence has an "initialization fork", which replaces it in a crash recovery.
    onlyWith: { names: ['[0-9]*[0-9]_init'], depth: DATABASE_DEPTH },
    reason: 'PostgreSQL empties its unlogged tables when it starts from a copy of a running server',
  },
  {
    program: /^(?:mysqld|mariadbd)$/,
    onlyWith: { names: ['*.ARZ'], depth: DATABASE_DEPTH },
    reason: 'MySQL and MariaDB keep the latest rows of an ARCHIVE table in memory',
  },
  {
    // MariaDB repairs such a table by itself.
    program: /^mysqld$/,
    onlyWith: { names: ['*.MYI'], depth: DATABASE_DEPTH },
    reason: 'MySQL may refuse to open a MyISAM table that was copied while it ran',
  },
  {
    program: /^(?:prometheus-)?alertmanager$/,
    reason: 'Alertmanager saves its silences only every 15 minutes and on exit',
  },
  {
    program: /^transmission-daemon$/,
    reason: 'Transmission saves changed settings only on exit',
  },
  {
    program: /^node-red$/,
    onlyWith: { names: ['global.json', 'flow.json'], depth: 3 },
    reason: 'Node-RED saves its context only every 30 seconds and on exit',
  },
];

/** The names of all files that decide whether a known server needs a stop. */
export const SERVER_FILE_NAMES: readonly string[] = KNOWN_SERVERS.flatMap(({ onlyWith }) => onlyWith?.names ?? []);

/** Each of these passes the stop signal on to the one program that it starts. */
export const INIT = /^(?:docker-init|tini(?:-static)?|dumb-init|catatonit)$/;
/** These write their certificates when they get them, and a stop would take every site down. nginx adds a colon. */
const PROXY = /^(?:traefik|caddy|nginx:?|haproxy|envoy)$/;

/** These run the program that their first argument names, such as one for another processor. */
const LOADER = /^(?:qemu-.*|.*-binfmt-P|rosetta|ld-.*\.so.*)$/;

/** Selects the command lines that run the server. A Redis Sentinel runs the same program, but has no keys. */
export const selectCommandLines = ({ program }: KnownServer, commandLines: readonly string[]): readonly string[] =>
  commandLines.filter((line) => program.test(readProgram(line)) && !line.endsWith(' [sentinel]'));

/**
 * Whether a container runs only proxies, and servers whose settings say if they need a stop. Any other process, even a
 * shell, may save something on exit.
 */
export function runsOnlyKnownPrograms(commandLines: readonly string[]): boolean {
  const programs = commandLines.map(readProgram).filter((name) => !INIT.test(name));
  const isKnown = (name: string): boolean =>
    PROXY.test(name) || KNOWN_SERVERS.some(({ program, needsStop }) => needsStop && program.test(name));
  return programs.length > 0 && programs.every(isKnown);
}

function readProgram(commandLine: string): string {
  const [first = '', second = ''] = commandLine.split(' ', 2).map((word) => posix.basename(word));
  return LOADER.test(first) ? second : first;
}
