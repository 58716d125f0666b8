// The declaration of a command, from which its parsing, help and completion are derived.

import type { App } from '../app/app.ts';
import type { Call } from '../app/call.ts';
import type { Clone } from '../app/clone/clone-service.ts';
import type { ConnectForge } from '../app/clone/forge-connection.ts';
import type { SharedServices } from '../app/remote/shared-services.ts';
import type { BootstrapInput, BootstrapResult, KitCheck } from '../app/self-backup/report.ts';
import type { RestoredHost } from '../app/self-backup/restored-host.ts';
import type { SetupHost } from '../app/setup/setup-host.ts';
import type { Checkout } from '../core/init/checkout.ts';
import type { EngineSurvey } from '../core/init/engine-projects.ts';
import { parseDuration } from '../core/spec/duration.ts';
import type { Log } from '../core/status/log-entry.ts';
import type { ZonedSchedule } from '../core/status/schedule.ts';
import type { ReadOutcome } from '../core/trust/signature/verify-revs.ts';
import { UsageError } from '../core/usage-error.ts';
import type { Io } from './io.ts';

export interface Flag {
  readonly type: 'string' | 'boolean';
  readonly short?: string;
  readonly value?: string;
  readonly help: string;
  readonly multiple?: boolean;
}

export type Flags = Readonly<Record<string, string | boolean | readonly string[] | undefined>>;

/** Reads the raw git object at `rev` from a local repository. Failures are returned, never thrown. */
export type RawObjectSource = (gitDir: string, rev: string) => Promise<ReadOutcome>;

/**
 * The resources that a command requires.
 * - `source`: a configured repository.
 * - `controller`: like `source`, for the command whose settings the others follow.
 * - `state`: only the state directory. The repository defaults to the one that was last deployed from.
 * - `scratch`: a repository (default: the current clone) and, unless --state is given, a temporary state directory.
 * - `snapshot`: like `scratch` but without history, so a shallow clone or (with --worktree) uncommitted files work.
 */
export type RequiredResources = 'source' | 'controller' | 'state' | 'scratch' | 'snapshot';

export interface ServerLifetime {
  readonly log: Log;
  readonly stop: AbortSignal;
  readonly forceStop: AbortSignal;
}

export interface ServerHandle {
  close(): Promise<void>;
}

export interface OpenedApp {
  readonly app: App;
  /** The poll and resync intervals and the schedule, if windlass.yaml sets them. */
  readonly pollMs?: number;
  readonly intervalMs?: number;
  readonly schedule?: ZonedSchedule;
  /** Starts the HTTP server, or returns null if it is off. */
  readonly startServer?: (lifetime: ServerLifetime) => Promise<ServerHandle | null>;
  /** Throws what would keep the HTTP server from starting. */
  readonly checkServer?: () => Promise<void>;
  /** Lets commands in other folders find these settings. Throws LOCK_HELD if a controller is running. */
  readonly recordSettings?: () => Promise<void>;
  close(): Promise<void>;
}

/** How to reach the controller that `--server` names. */
export interface ServerOptions {
  readonly address: string;
  readonly token: string;
  /** Certificate authorities in PEM format. */
  readonly ca?: string;
  readonly warn: (line: string) => void;
  /** Cancels the requests of methods that take no `Call`. */
  readonly stop: AbortSignal;
}

/** Restores a controller on a host that has neither settings nor a state directory yet. */
export interface NewHost {
  checkKit(flags: Flags, input: BootstrapInput, call: Call): Promise<KitCheck>;
  restoreController(flags: Flags, input: BootstrapInput, call: Call): Promise<BootstrapResult>;
  openRestoredHost(flags: Flags, restored: BootstrapResult, call: Call): Promise<RestoredHost>;
}

/** The adapters that the program supplies for the commands that need more than the app. */
export interface CommandPorts {
  readonly newHost?: () => Promise<NewHost>;
  readonly setupHost?: (flags: Flags, clone: Clone | null, signal: AbortSignal) => Promise<SetupHost>;
  /** Loads the git object reader without opening a state directory. Absent if the caller provides no reader. */
  readonly rawObjects?: () => Promise<RawObjectSource>;
  /** Opens the clone that contains the current directory. Throws CLONE_REFUSED outside a git work tree. */
  readonly clone?: () => Promise<Clone>;
  readonly connectForge?: ConnectForge | undefined;
  /** Lists and reads the files of the git checkout in `folder`. */
  readonly checkout?: (folder: string) => Promise<Checkout>;
  /** Asks every configured engine what it runs, without opening a state directory. */
  readonly surveyEngines?: (flags: Flags, signal: AbortSignal) => Promise<readonly EngineSurvey[]>;
}

export interface CommandContext extends CommandPorts {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Runs another command line in this process, with further variables, and returns its exit code. */
  runCommand(argv: readonly string[], env?: CommandContext['env']): Promise<number>;
  readonly io: Io;
  readonly flags: Flags;
  readonly args: readonly string[];
  /** True if `-o json` was given. */
  readonly json: boolean;
  /** All registered commands. Shell completion is generated from them. */
  readonly commands: readonly Command[];
  /** Opens the state directory and source once; `runCli` closes them. `overrides` replace the user's flags. */
  open(needs?: RequiredResources, overrides?: Flags): Promise<OpenedApp>;
  /** Closes what `open` has opened, so that its next call reads the settings again. */
  close(): Promise<void>;
  /** Like `open`, but returns only the app. */
  openApp(needs?: RequiredResources): Promise<App>;
  /** Like `openApp`, but with `--server` it returns the services of that controller and opens nothing here. */
  openServices(needs?: RequiredResources): Promise<SharedServices>;
  /** True with `--server` or WINDLASS_SERVER. */
  readonly isRemote: boolean;
  /** Whether the state directory has been used. Unlike `open`, this creates nothing. */
  readonly hasState?: () => Promise<boolean>;
  /** Reads the bundled app catalog, as file contents keyed by their path below `apps/`. */
  bundled(): Promise<Readonly<Record<string, string>>>;
  /** Aborts on the first termination signal: finish running work, but start no more. */
  readonly stop: AbortSignal;
  /** Passes both termination signals to a service method, and prints its progress messages. */
  readonly call: Call;
}

export interface Command {
  /** The command and its subcommand, for example `['stack', 'start']`. */
  readonly path: readonly string[];
  /** Other names of a command that has no subcommand. */
  readonly aliases?: readonly string[];
  /** Set for the subcommand that runs if the command is given without one. */
  readonly isDefault?: boolean;
  /** The line in the command list, at most 60 characters. */
  readonly summary: string;
  /** A paragraph shown only in the command's own help. */
  readonly details?: string;
  /** The positional arguments, for example `STACK [SERVICE]`. */
  readonly usage: string;
  readonly example: string;
  readonly flags?: Readonly<Record<string, Flag>>;
  /** The minimum and maximum number of positional arguments. */
  readonly arity: readonly [number, number];
  /** The formats that `-o` accepts. The default is `json` only. */
  readonly outputs?: readonly string[];
  /**
   * Set for commands that make changes: the first termination signal lets running steps finish instead of cancelling
   * them.
   */
  readonly drains?: boolean;
  /** With `drains`, the message at the first signal. It replaces the advice to run the command again to continue. */
  readonly stopNotice?: string;
  /** Set for commands that work with `--server`, through `openServices`. All others refuse it. */
  readonly remote?: boolean;
  /** Set for commands that only show what the controller has recorded. In a mere clone, they advise `--server`. */
  readonly readsController?: boolean;
  /** The command's flags that are refused with `--server`. */
  readonly localFlags?: readonly string[];
  /** Whether an argument in the place of a stack is a file, which is then passed on as written. */
  isFileArgument?(arg: string): Promise<boolean>;
  /** Returns the exit code, or throws a Fault or UsageError. Import heavy modules here to keep startup fast. */
  run(context: CommandContext): Promise<number>;
}

/** Lists the first words that select a command: its name and its aliases. */
export const listCommandNames = ({ path, aliases = [] }: Command): readonly string[] => [path[0] ?? '', ...aliases];

/** Reads a flag such as `10s`, `1h30m` or a plain number of seconds, and returns milliseconds. */
export function durationFlag(flags: Flags, name: string, fallbackMs: number): number {
  const text = flags[name];
  if (typeof text !== 'string') return fallbackMs;
  if (/^\d{1,9}$/.test(text)) return Number(text) * 1_000;
  const ms = parseDuration(text);
  if (ms === null) throw new UsageError(`--${name} takes a duration such as 10s, 5m or 1h30m, not ${text}`);
  return ms;
}

export function textFlag(flags: Flags, name: string): string | undefined {
  const value = flags[name];
  return typeof value === 'string' ? value : undefined;
}

export function listFlag(flags: Flags, name: string): readonly string[] {
  const value = flags[name];
  return Array.isArray(value) ? (value as readonly string[]) : [];
}

export function countFlag(flags: Flags, name: string, fallback: number): number {
  const text = textFlag(flags, name);
  if (text === undefined) return fallback;
  if (!/^\d{1,6}$/.test(text)) throw new UsageError(`--${name} takes a whole number, not ${text}`);
  return Number(text);
}

/** Declares `--verbose`. `details` names what the command leaves out without it. */
export const verboseFlag = (details: string): Flag => ({ type: 'boolean', short: 'v', help: `also print ${details}` });
