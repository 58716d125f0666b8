// The addresses of the backup pages.

export const archiveHref = (id: string): string => `#/backups/archives/${encodeURIComponent(id)}`;

/** Unlike the stack's own page, this one also exists for a stack of which only archives are left. */
export const timelineHref = (stack: string): string => `#/backups/stacks/${encodeURIComponent(stack)}`;
