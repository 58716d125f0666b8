// The labels that Windlass adds, only where needed, to track what Compose's config hash does not cover.

export const LABELS = {
  /** The digest of the mounted files, configs and secrets. */
  content: 'dev.windlass.content',
  /** The digest of the build inputs. The image gets this label too. */
  build: 'dev.windlass.build',
  /** The digest of the service definition before Compose inserts container IDs. */
  definition: 'dev.windlass.definition',
  /** The ID of the restore that created a volume. */
  restore: 'dev.windlass.restore',
} as const;
