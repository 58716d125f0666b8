// The forge behind a clone's remote, as the signing commands use it.
import type { Forge } from '../../ports/forge.ts';

export interface CloneForge {
  readonly kind: Forge['kind'];
  /** The page on which a person can open the pull request. */
  compareUrl(base: string, head: string): string;
  /** Null if there is no token for this host. */
  readonly forge: Forge | null;
}

/** Returns null if no known forge serves the URL. `readCredential` looks up the password for a web address. */
export type ConnectForge = (
  remoteUrl: string,
  readCredential: (webUrl: string) => Promise<string | null>,
) => Promise<CloneForge | null>;
