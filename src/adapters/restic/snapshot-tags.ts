// The tags that tie a restic snapshot to the backup run that made it, and to its stack.

export const formatRunTag = (run: string): string => `run=${run}`;
export const formatStackTag = (stack: string): string => `stack=${stack}`;
