// Caches S3 credentials, and renews temporary ones before they expire.
import { sharePending } from '../../../core/async/concurrency.ts';

/** Fixed credentials are read again after this time, so that rotated ones take effect. */
const RELOAD_MS = 60_000;
const RENEW_BEFORE_MS = 5 * 60_000;
const RETRY_MS = 10_000;

export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
  readonly expiration?: Date;
}

export function cacheCredentials(load: () => Promise<S3Credentials>): () => Promise<S3Credentials> {
  let cached: { readonly credentials: S3Credentials; readonly renewAtMs: number } | null = null;
  const getRemainingMs = ({ expiration }: S3Credentials): number | null =>
    expiration === undefined ? null : expiration.getTime() - Date.now();

  const renew = sharePending(async (): Promise<S3Credentials> => {
    try {
      const credentials = await load();
      const remainingMs = getRemainingMs(credentials);
      const keepMs = remainingMs === null ? RELOAD_MS : Math.max(remainingMs / 2, remainingMs - RENEW_BEFORE_MS);
      cached = { credentials, renewAtMs: performance.now() + keepMs };
    } catch (error) {
      // Credentials that have not expired yet bridge a short outage of their issuer.
      const remainingMs = cached === null ? 0 : (getRemainingMs(cached.credentials) ?? 0);
      if (cached === null || remainingMs <= 0) throw error;
      cached = { ...cached, renewAtMs: performance.now() + Math.min(RETRY_MS, remainingMs / 2) };
    }
    return cached.credentials;
  });

  return async () => {
    // The expiration is checked too, because the monotonic clock stands still while the host is suspended.
    if (cached !== null && performance.now() < cached.renewAtMs && (getRemainingMs(cached.credentials) ?? 1) > 0)
      return cached.credentials;
    return await renew();
  };
}
