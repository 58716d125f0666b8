// Hashes a plan together with its desired and observed state, so that a stale saved plan can be detected.
import { createHash } from 'node:crypto';

/**
 * Serializes with sorted keys and no whitespace. Omits undefined properties and throws on any other value that JSON
 * cannot represent.
 */
export function canonicalJson(value: unknown): string {
  return serialize(value, []);
}

function serialize(value: unknown, ancestors: readonly unknown[]): string {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return JSON.stringify(value);
  if (typeof value === 'number' && Number.isFinite(value)) return JSON.stringify(value);
  if (typeof value !== 'object')
    throw new TypeError(`canonical JSON cannot represent ${String(value)} (${typeof value})`);
  if (ancestors.includes(value)) throw new TypeError('canonical JSON cannot represent a cycle');
  const path = [...ancestors, value];
  if (Array.isArray(value)) return `[${value.map((item) => serialize(item, path)).join(',')}]`;
  const prototype = Object.getPrototypeOf(value);
  if (prototype !== Object.prototype && prototype !== null)
    throw new TypeError(`canonical JSON cannot represent a ${prototype.constructor?.name ?? 'class instance'}`);
  const members = value as Record<string, unknown>;
  const entries = Object.keys(members)
    .filter((key) => members[key] !== undefined)
    .sort()
    .map((key) => `${JSON.stringify(key)}:${serialize(members[key], path)}`);
  return `{${entries.join(',')}}`;
}

export const sha256 = (text: string): string => `sha256:${createHash('sha256').update(text).digest('hex')}`;

/** `desired` and `observed` identify the plan's inputs. They can be digests or any other JSON. */
export function planDigest(parts: {
  readonly plan: unknown;
  readonly desired: unknown;
  readonly observed: unknown;
}): string {
  return sha256(canonicalJson({ plan: parts.plan, desired: parts.desired, observed: parts.observed }));
}

/** The plan, the desired state or the observed state changed after the plan was saved. */
export class StalePlanError extends Error {
  override readonly name = 'StalePlanError';
  readonly saved: string;
  readonly current: string;
  constructor(saved: string, current: string) {
    super(`the plan is stale: its digest was ${saved} and is now ${current}; create a new plan`);
    this.saved = saved;
    this.current = current;
  }
}

export function assertFresh(savedDigest: string, currentDigest: string): void {
  if (savedDigest !== currentDigest) throw new StalePlanError(savedDigest, currentDigest);
}
