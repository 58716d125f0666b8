// Describes which services a backup stops, for plans and pull requests.

/** Returns a phrase such as `stops db, web (only if its data changes)`. */
export const formatBackupStops = (stops: readonly string[], mayKeepRunning: readonly string[] = []): string =>
  `stops ${stops.map((name) => (mayKeepRunning.includes(name) ? `${name} (only if its data changes)` : name)).join(', ')}`;
