// What the start of a container would take from a service, and the error that holds the change because of it.

import { Fault, type FaultCode, type FaultData } from '../fault.ts';
import type { FaultFacts } from '../status/outcome.ts';

/** A stored failure has only its code, from which a heal tells that the deploy was held before it began. */
export const STAKE_CODES = [
  'DATA_LEFT_BEHIND',
  'DATA_DELETED',
  'DATA_NOT_ADOPTED',
  'DATA_IN_ARCHIVE',
  'DATA_MAY_BE_IN_ARCHIVE',
  'DATA_IN_CONTAINER',
  'DATABASE_IN_USE',
  'BACKUP_INCOMPLETE',
  'IMAGE_REPLACED',
  'VALUE_LOST',
  'SECRET_INCOMPLETE',
  'SECRET_NOT_OPENED',
  'SECRET_IN_NAME',
] as const;

export interface Stake {
  readonly code: FaultCode;
  /** The services that must not be created or started while the stake is open. */
  readonly services: readonly string[];
  /** Says what would be lost, and where it is. It contains no secret, and stays the same while the cause does. */
  readonly message: string;
  /** Says how to go on without the loss, such as which line to add. */
  readonly cure: string;
  /** The flag with which an operator accepts the loss. */
  readonly acceptedBy: 'without-data' | 'accept-loss';
  /** Set if the loss is certain even in a preview, and an edit in git prevents it. A pull request then fails. */
  readonly endsByEdit?: boolean;
  /** Further fields for the data of the hold's error. */
  readonly data?: FaultData;
}

export type AcceptFlag = Stake['acceptedBy'];

/** What an operator needs to know in order to leave a hold. */
export interface HoldFacts {
  readonly code: FaultCode;
  /** The messages of the stakes. */
  readonly stakes: readonly string[];
  readonly cure: string;
  /** The flags that together accept all stakes. */
  readonly flags: readonly AcceptFlag[];
}

/** `reconcile` works with and without a controller, and from another machine. */
export const formatAccept = (stack: string, flags: readonly AcceptFlag[]): string =>
  [`windlass reconcile ${stack}`, ...flags.map((flag) => `--${flag}`)].join(' ');

/** Returns the error that names all stakes with their cures, or null if there are none. The first stake gives its code. */
export function createHoldFault(stack: string, stakes: readonly Stake[]): Fault | null {
  const [first] = stakes;
  if (!first) return null;
  const flags = [...new Set(stakes.map(({ acceptedBy }) => acceptedBy))];
  const messages = stakes.map(({ message }) => message);
  const cures = [...new Set(stakes.map(({ cure }) => cure)), `to go ahead, run \`${formatAccept(stack, flags)}\``];
  const editable = stakes.flatMap(({ message, endsByEdit }) => (endsByEdit ? message : []));
  return new Fault(first.code, `stack ${stack} is held: ${messages.join('; ')}`, {
    data: {
      ...Object.assign({}, ...stakes.map(({ data }) => data)),
      stack,
      stakes: messages,
      cure: cures.join('; '),
      flags,
      editable,
    },
  });
}

/** Returns null if the error is no hold. */
export function readHoldFacts({ code, data = {} }: FaultFacts): HoldFacts | null {
  const { stakes, cure, flags } = data;
  if (!Array.isArray(stakes) || !Array.isArray(flags) || typeof cure !== 'string') return null;
  return { code, stakes, cure, flags };
}
