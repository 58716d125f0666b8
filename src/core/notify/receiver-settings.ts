// The settings of a receiver of notifications, with defaults applied and absolute paths.
import type { NotificationLevel } from './notification.ts';

export const RECEIVER_KINDS = ['webhook', 'slack', 'discord', 'ntfy', 'apprise', 'email'] as const;
export type ReceiverKind = (typeof RECEIVER_KINDS)[number];

/** Apprise's other pages answer a POST too, and would take it for something else. */
export const isAppriseEndpoint = ({ pathname }: URL): boolean => /\/notify(?:\/[\w-]{1,128})?\/?$/.test(pathname);

export interface ReceiverFilter {
  /** Absent means all levels. */
  readonly levels?: readonly NotificationLevel[];
  /** Names or globs. Absent means all stacks. */
  readonly stacks?: readonly string[];
}

/** Which keys a kind has is checked when windlass.yaml is read. */
export interface ReceiverSettings extends ReceiverFilter {
  readonly name: string;
  readonly kind: ReceiverKind;
  readonly url?: string;
  readonly urlFile?: string;
  readonly caFile?: string;
  readonly secretFile?: string;
  readonly tokenFile?: string;
  readonly username?: string;
  readonly passwordFile?: string;
  readonly priority?: Readonly<Partial<Record<NotificationLevel, number>>>;
  readonly from?: string;
  readonly to?: readonly string[];
  readonly starttls?: boolean;
}

export interface HeartbeatSettings extends Pick<ReceiverSettings, 'url' | 'urlFile' | 'caFile'> {
  readonly intervalMs: number;
}
