// The servers that lose data if they start from a copy that was taken while they ran, even though none of their files
// changed during that copy. `quiesce: auto` stops them. A server that only holds back statistics, logs or a cache is
// not listed, and neither is one that writes within about a second, because the backup's scans see such a write.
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
  /** The name of a data file that gives the server away if its program has another name. */
  readonly marker?: string;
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
const MARKER_DEPTH = 2;
const REDIS = /^(?:redis|valkey|keydb|redict)-server$/;

export const KNOWN_SERVERS: readonly KnownServer[] = [
  {
    program: REDIS,
    marker: 'dump.rdb',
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
    marker: 'mosquitto.db',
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
  {
    program: /^(?:java|bedrock_server.*)$/,
    onlyWith: { names: ['level.dat'], depth: 3 },
    reason: 'Minecraft saves its world only every few minutes and on exit',
  },
];

/** The names of all files that decide whether a known server needs a stop. */
export const SERVER_FILE_NAMES: readonly string[] = KNOWN_SERVERS.flatMap(({ marker, onlyWith }) =>
  [marker ?? [], onlyWith?.names ?? []].flat(),
);

/** These run the program that their first argument names, such as one for another processor. */
const LOADER = /^(?:qemu-.*|.*-binfmt-P|rosetta|ld-.*\.so.*)$/;

/** Selects the command lines that run the server. A Redis Sentinel runs the same program, but has no keys. */
export const selectCommandLines = ({ program }: KnownServer, commandLines: readonly string[]): readonly string[] =>
  commandLines.filter((line) => {
    const [first = '', second = ''] = line.split(' ', 2).map((word) => posix.basename(word));
    return program.test(LOADER.test(first) ? second : first) && !line.endsWith(' [sentinel]');
  });

export const toMarkerSearch = (servers: readonly KnownServer[]): FileSearch => ({
  names: servers.flatMap(({ marker }) => marker ?? []),
  depth: MARKER_DEPTH,
});
