// Formats a byte count for display, such as `512 B` or `1.5 GiB`.
export function formatSize(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  let size = bytes;
  let unit = 0;
  while (size >= 1024 && unit < units.length - 1) {
    size /= 1024;
    unit++;
  }
  return `${unit === 0 ? size : size.toFixed(1)} ${units[unit]}`;
}

/** The result of a backup counts only the data, whereas the size in a list of archives also counts the configuration. */
export const formatDataSize = (bytes: number): string => `${formatSize(bytes)} of data (not counting configuration)`;
