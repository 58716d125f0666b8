// What the start of a container would take from a service, and the error that holds the change because of it.

import { Fault, type FaultCode } from '../fault.ts';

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
}

/** Returns the error that names all stakes with their cures, or null if there are none. The first stake gives its code. */
export function createHoldFault(stack: string, stakes: readonly Stake[]): Fault | null {
  const [first] = stakes;
  if (!first) return null;
  const flags = [...new Set(stakes.map(({ acceptedBy }) => `--${acceptedBy}`))].join(' ');
  const cures = [...new Set(stakes.map(({ cure }) => cure)), `to go ahead, run \`windlass apply ${stack} ${flags}\``];
  return new Fault(first.code, `stack ${stack} is held: ${stakes.map(({ message }) => message).join('; ')}`, {
    data: { stack, stakes: stakes.map(({ message }) => message), cure: cures.join('; ') },
  });
}
