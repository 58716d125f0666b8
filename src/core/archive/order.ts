// Orders archives as they were made. Normally their dates do that. An archive that is made while the clock is behind
// the date of an earlier one also records `orderMs`, a value just above that of every archive before it.

export interface Ordered {
  readonly madeAtMs: number;
  readonly orderMs?: number | undefined;
}

export const getOrderMs = ({ madeAtMs, orderMs }: Ordered): number => orderMs ?? madeAtMs;

export const compareNewestFirst = (a: Ordered, b: Ordered): number =>
  getOrderMs(b) - getOrderMs(a) || b.madeAtMs - a.madeAtMs;

/** Returns the field to copy into another record, which lacks it too if the date alone gives the order. */
export const markOrder = ({ orderMs }: Pick<Ordered, 'orderMs'>): { readonly orderMs?: number } =>
  orderMs === undefined ? {} : { orderMs };

/** Dates something that is made now, so that it comes after everything up to `highestMs`. */
export function placeAfter(highestMs: number, nowMs: number): { readonly madeAtMs: number; readonly orderMs?: number } {
  if (nowMs >= highestMs) return { madeAtMs: nowMs };
  return { madeAtMs: nowMs, orderMs: Math.min(Math.floor(highestMs) + 1, Number.MAX_SAFE_INTEGER) };
}
