// Renews the vault token in the background, so that it does not expire while no secret is read.
import { Fault, getErrorMessage } from '../../core/fault.ts';
import type { Clock } from '../../ports/clock.ts';
import { openVaultClient, type VaultConnection } from './http-client.ts';

export interface TokenRenewal {
  /** Starts renewing, unless it has already started. Resolves after the first attempt, and never rejects. */
  start(onWarning?: (message: string) => void): Promise<void>;
  /** Lets a first renewal that is under way finish briefly, so that a short command renews the token too. */
  stop(): Promise<void>;
}

/** What is known about the expiry of the current vault token. It is reset when the token is replaced. */
interface Lease {
  readonly token: string;
  renewAtMs: number;
  expiresAtMs: number | null;
  /** The longest TTL that a renewal granted. A shorter one means that the token is near its maximum TTL. */
  longestTtlMs: number;
}

/** How often the token file is checked for a new token. */
const POLL_MS = 5_000;
const MIN_INTERVAL_MS = 500;
const MAX_INTERVAL_MS = 3_600_000;
const RETRY_MS = 10_000;
const DENIED_RETRY_MS = 300_000;
const STOP_GRACE_MS = 3_000;

export function createTokenRenewal(connection: VaultConnection, clock: Clock): TokenRenewal {
  const client = openVaultClient(connection);
  const stopped = new AbortController();
  const { signal } = stopped;
  let firstAttempt: Promise<void> | null = null;
  let lease: Lease | null = null;
  let isRotated = false;
  let listener: ((message: string) => void) | undefined;
  let warning: string | null = null;

  function setWarning(message: string | null): void {
    if (message !== null && message !== warning && !signal.aborted) listener?.(message);
    warning = message;
  }

  async function renew(current: Lease): Promise<void> {
    const sentAtMs = clock.nowMs();
    const request = { method: 'POST', path: 'auth/token/renew-self', description: 'auth/token/renew-self' };
    const { status, body } = await client.send({ ...request, body: {}, accept: [400], signal });
    // Root tokens, batch tokens and tokens created with -renewable=false get a 400.
    if (status === 400) {
      current.renewAtMs = sentAtMs + MAX_INTERVAL_MS;
      return setWarning(null);
    }
    const ttlMs = Number((body?.['auth'] as { lease_duration?: unknown } | null | undefined)?.lease_duration) * 1_000;
    if (!(ttlMs >= 0)) throw client.createUnreachableFault('did not return the TTL of the token');
    current.expiresAtMs = sentAtMs + ttlMs;
    current.longestTtlMs = Math.max(current.longestTtlMs, ttlMs);
    // Renewing after a third of the TTL leaves the rest for an outage of the vault.
    current.renewAtMs = sentAtMs + clamp(ttlMs / 3, MIN_INTERVAL_MS, MAX_INTERVAL_MS);
    // Where an agent replaces the token, reaching the maximum TTL is routine.
    const isCapped = ttlMs < current.longestTtlMs - 1_000 && !isRotated;
    setWarning(
      isCapped
        ? 'the vault token is about to reach its maximum TTL; replace it, preferably with a periodic token'
        : null,
    );
  }

  async function renewIfDue(): Promise<void> {
    try {
      const token = await connection.token();
      if (lease?.token !== token) {
        isRotated = lease !== null;
        lease = { token, renewAtMs: 0, expiresAtMs: null, longestTtlMs: 0 };
      }
      if (clock.nowMs() >= lease.renewAtMs) await renew(lease);
    } catch (error) {
      setWarning(`cannot renew the vault token: ${getErrorMessage(error)}`);
      if (lease !== null && clock.nowMs() >= lease.renewAtMs)
        lease.renewAtMs = clock.nowMs() + getRetryDelay(lease, error, clock.nowMs());
    }
  }

  async function renewUntilStopped(): Promise<void> {
    while (!signal.aborted) {
      const waitMs = clamp(lease === null ? POLL_MS : lease.renewAtMs - clock.nowMs(), MIN_INTERVAL_MS, POLL_MS);
      await clock.sleep(waitMs, signal, true).catch(() => {});
      if (!signal.aborted) await renewIfDue();
    }
  }

  return {
    start(onWarning) {
      if (onWarning !== undefined) {
        listener = onWarning;
        if (warning !== null) onWarning(warning);
      }
      firstAttempt ??= renewIfDue().then(() => void renewUntilStopped());
      return firstAttempt;
    },

    async stop() {
      if (firstAttempt !== null) await Promise.race([firstAttempt, clock.sleep(STOP_GRACE_MS, signal).catch(() => {})]);
      stopped.abort();
    },
  };
}

/** Retries faster as the expiry nears. A token that was never renewed and is denied probably lacks the permission. */
function getRetryDelay({ expiresAtMs }: Lease, error: unknown, nowMs: number): number {
  if (expiresAtMs !== null && expiresAtMs > nowMs) return clamp((expiresAtMs - nowMs) / 4, MIN_INTERVAL_MS, RETRY_MS);
  return error instanceof Fault && error.code === 'VAULT_DENIED' ? DENIED_RETRY_MS : RETRY_MS;
}

const clamp = (value: number, min: number, max: number): number => Math.min(Math.max(value, min), max);
