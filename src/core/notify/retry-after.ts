// Reads how long an HTTP receiver wants the sender to wait.

const MAX_WAIT_MS = 24 * 60 * 60_000;

/** Accepts seconds, also with a fraction as Discord sends them, or an HTTP date. Returns null for anything else. */
export function parseRetryAfter(value: string, nowMs: number): number | null {
  const text = value.trim();
  let waitMs = Number.NaN;
  if (/^\d+(\.\d+)?$/.test(text)) waitMs = Math.ceil(Number(text) * 1_000);
  // Every HTTP date starts with the weekday and is in GMT, but the obsolete asctime form does not name the zone.
  else if (/^[A-Z][a-z]{2,8}[, ]/.test(text)) waitMs = Date.parse(text.endsWith('GMT') ? text : `${text} GMT`) - nowMs;
  return Number.isNaN(waitMs) ? null : Math.min(Math.max(waitMs, 0), MAX_WAIT_MS);
}
