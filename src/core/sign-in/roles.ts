// Decides which role a person has, from what the identity provider says about them.
import type { Permission } from './permission.ts';

export interface Person {
  /** The provider's ID of the account. */
  readonly subject: string;
  readonly username: string | null;
  /** Null unless the provider has verified it. */
  readonly email: string | null;
  readonly groups: readonly string[];
}

/** The people who have one permission. */
export interface Members extends Permission {
  readonly groups: readonly string[];
  readonly emails: readonly string[];
}

type Claims = Readonly<Record<string, unknown>>;

const MAX_NAME_LENGTH = 254;

/** Takes each fact from the first of `sources` that has it. An address counts only if the same source has verified it. */
export function readPerson(subject: string, sources: readonly Claims[], groupsClaim: string): Person {
  const find = (claim: string): unknown => sources.find((claims) => claims[claim] != null)?.[claim];
  // Amazon Cognito sends the flag as text.
  const email = sources.find((claims) => claims['email_verified'] === true || claims['email_verified'] === 'true')?.[
    'email'
  ];
  const username = find('preferred_username');
  return {
    subject,
    username: typeof username === 'string' && username !== '' ? username : null,
    email: typeof email === 'string' && email.includes('@') ? email : null,
    groups: [find(groupsClaim)].flat().filter((group) => typeof group === 'string'),
  };
}

/** `toLowerCase` would also turn other characters, such as the Kelvin sign, into ASCII letters. */
const foldCase = (address: string): string => address.replace(/[A-Z]/g, (letter) => letter.toLowerCase());

/** Keycloak sends a group's path. Only the whole path counts, because a subgroup anywhere may have the same name. */
export const isInGroup = (groups: Person['groups'], listed: string): boolean =>
  groups.includes(listed) || (!listed.startsWith('/') && groups.includes(`/${listed}`));

/** Someone who is listed several times may do what any of the entries allows. */
export function findPermission(
  { email, groups }: Pick<Person, 'email' | 'groups'>,
  members: readonly Members[],
): Permission | null {
  const entries = members.filter(
    (entry) =>
      entry.groups.some((group) => isInGroup(groups, group)) ||
      (email !== null && entry.emails.map(foldCase).includes(foldCase(email))),
  );
  const operators = entries.filter(({ role }) => role === 'operator');
  if (operators.length === 0) return entries.length === 0 ? null : { role: 'read-only' };
  if (operators.some(({ stacks }) => stacks === undefined)) return { role: 'operator' };
  return { role: 'operator', stacks: [...new Set(operators.flatMap(({ stacks = [] }) => stacks))] };
}

/** People may choose their user name, so its prefix keeps it from passing for a token's name or a verified address. */
export function formatPerson({ subject, username, email }: Person): string {
  return (email ?? `user:${username ?? subject}`).slice(0, MAX_NAME_LENGTH).replace(/[\p{C}\p{Z}]/gu, '_');
}
