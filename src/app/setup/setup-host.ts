// What `windlass setup` needs of the host. Only the methods from `write` on change anything.
import type { Variables } from '../../core/self-backup/contents.ts';
import type { Draft } from '../../core/setup/draft.ts';

export interface FoundInstallation {
  readonly settingsPath: string;
  /** Absent if there are no settings yet. */
  readonly text: string | undefined;
  /** A windlass.yaml in the checkout, whose content moves to `settingsPath`. */
  readonly movedFrom: string | null;
  readonly workDir: string;
  readonly stateDir: string;
  /** Whether a commit has been accepted in the state directory. */
  readonly isUsed: boolean;
  /** The overlay that is recorded in the state directory. */
  readonly overlay: string | null;
  readonly kitPath: string | null;
  readonly kitRecipients: readonly string[];
}

/** How the checkout's HEAD relates to the branch that the controller will follow. */
export interface CheckoutPosition {
  readonly position: 'level' | 'ahead' | 'behind' | 'diverged';
  /** The ID and subject of each commit by which it is ahead. */
  readonly unpushed?: readonly string[];
}

export interface ServicePlan {
  readonly path: string;
  /** The systemd unit to write, or null if the installed one stays. */
  readonly unit: string | null;
  /** Whether the installed unit is kept although it differs, because it was edited by hand. */
  readonly isKept: boolean;
  readonly isEnabled: boolean;
  readonly isActive: boolean;
}

export interface ControllerCondition {
  readonly isRunning: boolean;
  /** Whether the controller runs the installed program, and has loaded the settings as they are now. */
  readonly isCurrent: boolean;
  readonly isKitCurrent: boolean;
}

export interface SetupHost {
  readonly found: FoundInstallation;
  /** The home folder of the checkout's owner. */
  readonly home: string;
  /** That owner's user name, or the empty string for root. */
  readonly ownerName: string;
  /** Returns null if the file does not exist. */
  readFile(path: string): Promise<string | null>;
  /** Registers a secret for redaction. */
  hide(value: string): void;
  parseSource(url: string): {
    readonly kind: 'http' | 'ssh' | 'git' | 'local';
    /** The URL without its user name and password. */
    readonly url: string;
    readonly login?: { readonly username: string; readonly password: string };
  };
  /** Lists the variables of this shell that the service needs, and does not have yet. */
  listNewVariables(draft: Draft): Variables;
  /** Throws if the settings are invalid. */
  validate(draft: Draft): Promise<void>;
  /**
   * Fetches the repository as the controller's service will, and compares its branch with the checkout's `head`.
   * Without a commit to compare, the result is `level`.
   */
  testSource(draft: Draft, head: string | null): Promise<CheckoutPosition>;
  /** Returns the kind of forge that has the source, or null if it does not tell. */
  detectForge(draft: Draft): Promise<string | null>;
  /** Reads the pull requests with the forge's token, and throws if its user is known to lack write access. */
  testForge(draft: Draft): Promise<void>;
  /** Pushes the status document as a dry run. */
  testStatus(draft: Draft): Promise<void>;
  testAddress(listen: string, former: string | undefined): Promise<void>;
  /** Sends a test message to the named receiver of alerts. */
  testReceiver(draft: Draft, name: string): Promise<void>;
  /** Returns the fingerprint that an SFTP server presents, or null if `knownHosts` has a key for that server. */
  scanUnknownHost(url: string, knownHosts: string): Promise<string | null>;
  /** Lists the store, and writes and deletes a file there. */
  testReplica(draft: Draft, name: string): Promise<void>;
  testKit(path: string, recipients: readonly string[]): Promise<void>;
  /** Whether the last recovery kit is still in its place, and opens with the passphrase. */
  opensKit(passphrase: string): Promise<boolean>;
  inspectController(): Promise<ControllerCondition>;
  planService(): Promise<ServicePlan>;

  /**
   * Writes the drafted settings to the host. It can be called again for a later draft. Afterwards, this process runs in
   * the service's folder.
   */
  write(draft: Draft, variables?: Variables): Promise<void>;
  /** Runs `trust init` as the checkout's owner. */
  commitPolicy(keys: readonly { readonly name: string; readonly text: string }[], ref: string): Promise<void>;
  /** Tells `windlass request` in this checkout which key to sign with. Returns false if git refuses. */
  recordSigningKey(key: string): Promise<boolean>;
  /** Pushes as the checkout's owner, and never by force. */
  push(draft: Draft, remote: string, ref: string): Promise<void>;
  /** Returns once the controller runs with the settings, and has accepted a commit. */
  startService(plan: ServicePlan, needsRestart: boolean): Promise<void>;
  close(): void;
}
