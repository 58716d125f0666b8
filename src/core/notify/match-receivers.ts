// Recognises the configured receivers among the stored ones, without storing their addresses.
import type { ReceiverFilter } from './receiver-settings.ts';

export interface ReceiverIdentity {
  readonly name: string;
  /** The kind and the filter. Receivers with the same signature get the same messages. */
  readonly signature: string;
}

export const toSignature = ({ kind, levels, stacks }: ReceiverFilter & { readonly kind: string }): string =>
  JSON.stringify([kind, levels?.toSorted(), stacks]);

/**
 * Returns the stored ID of each known receiver, by name. The signature counts before the name, because the default
 * names of receivers of one kind follow their order in the settings.
 */
export function matchReceivers(
  configured: readonly ReceiverIdentity[],
  stored: ReadonlyMap<string, ReceiverIdentity>,
): ReadonlyMap<string, string> {
  const ids = new Map<string, string>();
  const unmatched = new Map(stored);
  for (const fields of [['name', 'signature'], ['signature'], ['name']] as const)
    for (const receiver of configured) {
      if (ids.has(receiver.name)) continue;
      const [id] = [...unmatched].find(([, known]) => fields.every((field) => known[field] === receiver[field])) ?? [];
      if (id === undefined) continue;
      ids.set(receiver.name, id);
      unmatched.delete(id);
    }
  return ids;
}
