// Parses the `uploadLimit` of a replica, such as `2MiB/s` or `20Mbit/s`.

const BYTES_PER_UNIT = { KiB: 1024, MiB: 1024 ** 2, kB: 1000, MB: 1000 ** 2, Mbit: 1000 ** 2 / 8 } as const;

export const UPLOAD_RATE_PATTERN = `^([0-9]{1,6}(?:\\.[0-9]{1,3})?) ?(${Object.keys(BYTES_PER_UNIT).join('|')})/s$`;

/** Below this rate, parallel uploads would pause for so long that a server closes their connections. */
export const MIN_UPLOAD_RATE = 32 * 1024;

/** Returns bytes per second, or null if the text is no rate. */
export function parseUploadRate(text: string): number | null {
  const [, amount, unit] = new RegExp(UPLOAD_RATE_PATTERN).exec(text) ?? [];
  return unit === undefined ? null : Number(amount) * BYTES_PER_UNIT[unit as keyof typeof BYTES_PER_UNIT];
}
