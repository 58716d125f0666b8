// Turns a resolved model back into a Compose file. Compose rejects or misreads parts of its own JSON output.

import type { Draft } from '../compose/edit-model.ts';
import { type ComposeProject, type ComposeService, unescapeDollars } from '../compose/project.ts';
import { type ComposeDialect, toLaterDialect } from './compose-dialect.ts';
import { parseRawJson, stringifyRawJson } from './raw-json.ts';

const BYTE_SIZES = ['mem_limit', 'mem_reservation', 'mem_swappiness', 'memswap_limit', 'shm_size'] as const;

/** JSON allows these characters in a string. YAML rejects them or reads them as line breaks. */
const UNSAFE_IN_YAML = /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/g;

/**
 * `model` has the spelling of Compose 2. The result means the same to a Compose of the given dialect as the original
 * files.
 */
export function toComposeInput(model: string, dialect: ComposeDialect): string {
  const text = dialect === 'compose5' ? stringifyRawJson(toLaterDialect(parseRawJson(model))) : model;
  const project: Draft<ComposeProject> = JSON.parse(text, unescapeKeys);
  for (const service of Object.values(project.services ?? {})) {
    repairService(service);
    // The output omits the services of disabled profiles, but keeps the optional dependencies on them.
    for (const [name, rule] of Object.entries(service.depends_on ?? {}))
      if (rule?.required === false && !Object.hasOwn(project.services, name)) delete service.depends_on?.[name];
  }
  for (const config of Object.values(project.configs ?? {}))
    if (!config.file && !config.environment && !config.external) config.content ??= '';
  return JSON.stringify(project).replace(
    UNSAFE_IN_YAML,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** Compose doubles every `$` in its output, but only interpolates values. */
function unescapeKeys(_key: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || !Object.keys(value).some((key) => key.includes('$$')))
    return value;
  return Object.fromEntries(Object.entries(value).map(([key, child]) => [unescapeDollars(key), child]));
}

function repairService(service: Draft<ComposeService>): void {
  // The output omits a zero, and the schema requires both limits.
  for (const ulimits of [service.ulimits ?? {}, service.build?.ulimits ?? {}])
    for (const [name, limit] of Object.entries(ulimits))
      if (typeof limit === 'object') ulimits[name] = { soft: 0, hard: 0, ...limit };

  // Compose 2 reads a negative size only as a number.
  for (const key of BYTE_SIZES) if (/^-\d+$/.test(String(service[key]))) service[key] = Number(service[key]);

  // The keys of block devices are capitalised in the output.
  for (const [key, devices] of Object.entries(service.blkio_config ?? {}))
    if (service.blkio_config && Array.isArray(devices))
      service.blkio_config[key] = devices.map((device) =>
        Object.fromEntries(Object.entries(device).map(([name, value]) => [name.toLowerCase(), value])),
      );

  // The output omits a count of zero, and a missing count means all devices.
  for (const request of [...(service.gpus ?? []), ...(service.deploy?.resources?.reservations?.devices ?? [])])
    if (!request.device_ids) request.count ??= 0;
}
