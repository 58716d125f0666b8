// Describes which services a backup stops, for plans and pull requests.

/** Returns a phrase such as `stops db, web (only if its data changes)`. */
export function formatBackupStops(
  stops: readonly string[],
  mayKeepRunning: readonly string[] = [],
  reasons: Readonly<Record<string, string>> = {},
): string {
  const explain = (name: string): string => {
    if (Object.hasOwn(reasons, name)) return `${name} (${reasons[name]})`;
    return mayKeepRunning.includes(name) ? `${name} (only if its data changes)` : name;
  };
  return `stops ${stops.map(explain).join(', ')}`;
}
