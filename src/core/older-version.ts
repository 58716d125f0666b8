// Compares dotted version numbers. `localeCompare` could too, but its first call takes 10 ms.

/** A suffix such as `-rc1` is ignored. A version without a number, such as `dev`, is never older. */
export function isOlderVersion(left: string, right: string): boolean {
  const leftParts = left.split('.').map((part) => Number.parseInt(part || '0', 10));
  for (const [index, part] of right.split('.').entries()) {
    const difference = (leftParts[index] ?? 0) - Number.parseInt(part, 10);
    if (difference !== 0) return difference < 0;
  }
  return false;
}
