// The defaults of `archives.check`, and the syntax of its `budget`, such as `500MiB` or `2GB`.

const BYTES_PER_UNIT = { MiB: 1024 ** 2, GiB: 1024 ** 3, TiB: 1024 ** 4, MB: 1e6, GB: 1e9, TB: 1e12 } as const;

export const DEFAULT_STORE_CHECK = { intervalMs: 86_400_000, budgetBytes: BYTES_PER_UNIT.GiB } as const;

export const BUDGET_PATTERN = `^([0-9]{1,6}(?:\\.[0-9]{1,3})?) ?(${Object.keys(BYTES_PER_UNIT).join('|')})$`;

/** Returns bytes. The schema has checked the text. */
export function parseBudget(text: string): number {
  const [, amount, unit] = new RegExp(BUDGET_PATTERN).exec(text) ?? [];
  return Math.round(Number(amount) * BYTES_PER_UNIT[unit as keyof typeof BYTES_PER_UNIT]);
}
