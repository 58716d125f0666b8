// Reads the ports that listen in a network namespace from the text of /proc/net/tcp and /proc/net/tcp6.
import { createReadStream } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { text } from 'node:stream/consumers';
import { isAbsent } from '../../files/errno.ts';

/** The kernel lists the listeners first, so the open connections of a busy server can be cut off. */
export const MAX_TABLE_ROWS = 500;
export const MAX_TABLE_LENGTH = 256 * 1024;

/** The fields are the row's number, the local address and port, the remote ones, and the state. 0A is LISTEN. */
const LISTENER = /^\s*\d+: ([0-9A-F]+):([0-9A-F]{4}) \S+ 0A /gm;
/** 127.0.0.0/8, the same mapped to IPv6, and ::1. The kernel prints each 32-bit word in little-endian order. */
const LOOPBACK = /^(?:(?:0{16}FFFF0000)?[0-9A-F]{6}7F|0{24}01000000)$/;
/** 127.0.0.11, where Docker's DNS server listens in each container. */
const DOCKER_DNS = /^0B00007F$/;

export function parseListeningPorts(table: string, includesLoopback = false): readonly number[] {
  const skipped = includesLoopback ? DOCKER_DNS : LOOPBACK;
  const listeners = [...table.matchAll(LISTENER)].filter(([, address]) => !skipped.test(address!));
  return [...new Set(listeners.map(([, , port]) => Number.parseInt(port!, 16)))].sort((a, b) => a - b);
}

/**
 * Reads the tables of a container's process from this host's /proc, which needs no root. Returns null if this host does
 * not show that process. On another host or in another PID namespace, `pid` may be that of an unrelated process, so the
 * process must be in the container's cgroup.
 */
export async function readLocalSocketTables(containerId: string, pid: number): Promise<string | null> {
  async function readTable(name: string): Promise<string> {
    const start = await text(createReadStream(`/proc/${pid}/net/${name}`, { end: MAX_TABLE_LENGTH }));
    return start.split('\n', MAX_TABLE_ROWS).join('\n');
  }
  try {
    if (!(await readFile(`/proc/${pid}/cgroup`, 'latin1')).includes(containerId)) return null;
    // There is no table for IPv6 if the kernel has it turned off.
    const ipv6 = await readTable('tcp6').catch((error: unknown) => (isAbsent(error) ? '' : Promise.reject(error)));
    return `${await readTable('tcp')}\n${ipv6}`;
  } catch {
    return null;
  }
}
