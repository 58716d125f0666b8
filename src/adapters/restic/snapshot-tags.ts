// The tags that tie a restic snapshot to the backup run that made it, and to its stack.

/** Marks a snapshot that replaces a lost one. */
export const REBUILT_TAG = 'rebuilt';

export const formatRunTag = (run: string): string => `run=${run}`;
export const formatStackTag = (stack: string): string => `stack=${stack}`;
