// Lists the values in a part of a Compose file, and gives those that can be spelled in several ways one spelling.
import { formatDuration, parseDuration } from '../spec/duration.ts';

/** By dotted path. The items of a list share the path of that list. */
export function listLeaves(
  value: unknown,
  path = '',
  leaves = new Map<string, string[]>(),
): ReadonlyMap<string, readonly string[]> {
  if (Array.isArray(value)) for (const item of value) listLeaves(item, path, leaves);
  else if (typeof value === 'object')
    for (const [key, item] of Object.entries(value ?? {}))
      listLeaves(item, path === '' ? key : `${path}.${key}`, leaves);
  else if (value !== undefined && !Number.isNaN(value)) leaves.getOrInsert(path, []).push(String(value));
  return leaves;
}

const SIZE_UNITS = ['', 'k', 'm', 'g'];

function normalizeSize(text: string): string {
  const [, count, unit = ''] = /^([\d.]+) ?([kmg]?)i?b?$/.exec(text.toLowerCase()) ?? [];
  const bytes = Math.floor(Number(count) * 1024 ** SIZE_UNITS.indexOf(unit));
  const power = SIZE_UNITS.findLastIndex((_, index) => bytes % 1024 ** index === 0);
  return bytes > 0 ? `${bytes / 1024 ** power}${SIZE_UNITS[power]}` : text;
}

/** The engine counts nanoseconds. */
function normalizeDuration(text: string): string {
  const ms = /^\d+$/.test(text) ? Number(text) / 1e6 : parseDuration(text);
  return ms === null ? text : ms % 1000 === 0 ? `${ms / 1000}s` : formatDuration(ms);
}

export function normalizeSetting(path: string, text: string): string {
  if (/^mem|^shm_size$|\.memory$/.test(path)) return normalizeSize(text);
  if (/^healthcheck\.(?!retries)|^stop_grace_period$/.test(path)) return normalizeDuration(text);
  // Compose passes the number of CPUs through a 32-bit float.
  if (path.endsWith('cpus') && text !== '') return String(Math.round(Number(text) * 1e3) / 1e3);
  return path === 'mounts' ? text.replace(/(?<=[^:])\/(?=:|$)/g, '') : text;
}
