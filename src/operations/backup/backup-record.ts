// The stored results of backups.

/** The state key for the duration of a backup in milliseconds. */
export const backupDurationKey = (archive: string): string => `archive-took/${archive}`;

/** The history entry of a successful backup. It is a stored format: it links an unreadable archive to its stack. */
export const formatBackupRunMessage = (archive: string): string => `archive ${archive.slice(0, 12)}`;

export const lastBackupKey = (stack: string): string => `last-backup/${stack}`;
