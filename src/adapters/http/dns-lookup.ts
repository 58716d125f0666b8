// Looks up DNS records for hooks. A name without records gives an empty list, and a failed query throws.
import { Resolver } from 'node:dns/promises';
import { Fault } from '../../core/fault.ts';

const TIMEOUT_MS = 5_000;
const NO_RECORD_CODES = new Set(['ENOTFOUND', 'ENODATA']);

export async function lookupDnsRecords(name: string, kind: 'a' | 'aaaa' | 'srv'): Promise<readonly string[]> {
  const resolver = new Resolver({ timeout: TIMEOUT_MS, tries: 2 });
  try {
    if (kind === 'a') return await resolver.resolve4(name);
    if (kind === 'aaaa') return await resolver.resolve6(name);
    return (await resolver.resolveSrv(name)).map((record) => `${record.name}:${record.port}`);
  } catch (error) {
    if (NO_RECORD_CODES.has((error as { code?: string }).code ?? '')) return [];
    throw new Fault('HOOK_FAILED', `cannot look up the ${kind.toUpperCase()} records of ${name}`, { cause: error });
  }
}
