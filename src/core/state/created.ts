// What the containers of a stack really got when Windlass created them. Drift is detected against this record, because
// Compose's hash and the engine's limits cannot always be predicted.
import type { Resources } from './desired.ts';

export interface CreatedRecord {
  readonly service: string;
  /** The digest of the definition that the container was created from. */
  readonly digest: string;
  readonly configHash: string;
  /** An engine drops the limits that its kernel does not support. Null if the container could not be inspected. */
  readonly resources: Resources | null;
}

export const findCreatedRecord = (
  records: readonly CreatedRecord[] | undefined,
  { service, digest, configHash }: Omit<CreatedRecord, 'resources'>,
): CreatedRecord | undefined =>
  records?.find((record) => record.service === service && record.digest === digest && record.configHash === configHash);

/** Replaces the records of the same containers, and drops those whose containers no longer exist. */
export function mergeCreatedRecords(
  stored: readonly CreatedRecord[],
  added: readonly CreatedRecord[],
  existing: readonly Pick<CreatedRecord, 'service' | 'configHash'>[],
): CreatedRecord[] {
  const toKey = ({ service, configHash }: (typeof existing)[number]): string => `${service} ${configHash}`;
  const present = new Set(existing.map(toKey));
  const records = new Map([...stored, ...added].map((record) => [toKey(record), record]));
  return [...records].flatMap(([key, record]) => (present.has(key) ? [record] : []));
}
