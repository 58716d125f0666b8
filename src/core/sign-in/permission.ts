// What a token or a person may do, and on which stacks. The server and the dashboard both decide by it.
import { matchesStack } from '../state/stack-address.ts';

/** Each role may also do what those before it may. */
export const ROLES = ['read-only', 'reconciler', 'operator'] as const;
export type AccessRole = (typeof ROLES)[number];

export interface Permission {
  readonly role: AccessRole;
  /** The patterns of the stacks on which actions are allowed. Absent means all. Reading is never limited. */
  readonly stacks?: readonly string[];
}

export const hasRole = ({ role }: Permission, needed: AccessRole): boolean =>
  ROLES.indexOf(role) >= ROLES.indexOf(needed);

/** `stack` is an ID, or null for an action on the whole fleet. */
export const coversStack = ({ stacks }: Permission, stack: string | null): boolean =>
  stacks === undefined || (stack !== null && matchesStack(stacks, stack));
