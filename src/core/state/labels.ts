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
  /** Marks a volume that holds the contents that a restore replaced. The value is the Compose key of their volume. */
  retained: 'dev.windlass.retained',
  /** Marks a temporary container that accesses data for Windlass. The value is its purpose. */
  helper: 'dev.windlass.helper',
  /** The host and process that created a helper container. */
  helperOwner: 'dev.windlass.helper-owner',
} as const;
