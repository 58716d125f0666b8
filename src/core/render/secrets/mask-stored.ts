// Masks the secrets that releases up to 0.8 left in clear in a stored desired state: those with a `$`, which Compose
// doubles, and the words of one that Compose split in a command. No digest covers the masked fields.
import { escapeDollars } from '../../compose/project.ts';
import { mapStrings } from '../../json.ts';
import type { Desired, DesiredService } from '../../state/desired.ts';
import { isSetting } from '../../state/service-fields.ts';
import { MAX_FIELD_LENGTH, maskBuildContext } from '../desired.ts';
import { buildWordPattern, listSplitWords } from './private-values.ts';
import { maskValue } from './secret-values.ts';

export interface StoredSecrets {
  readonly salt: string;
  /** The known values of the stack's secrets. */
  readonly values: readonly string[];
  /** The record may hold other values too, so every field that could show one is masked. */
  readonly hasUnknown: boolean;
  /** Gets each text that was masked. */
  readonly onMasked: (text: string) => void;
}

const ARGUMENT = /(?:^|\.)(?:command|entrypoint)\.\d+$/;

export function maskStoredDesired(desired: Desired, { salt, values, hasUnknown, onMasked }: StoredSecrets): Desired {
  const doubled = values.filter((value) => value.includes('$')).map(escapeDollars);
  const splittable = desired.hasPrivateEnv ? values.filter((value) => /[\s'"\\;&|<>]/.test(value)) : [];
  const words = buildWordPattern(
    splittable.flatMap((value) => listSplitWords(value.replace(/['"\\]/g, '').replace(/[\s;&|<>]/g, ' '))),
  );
  const showsSecret = (text: string): boolean => {
    // A long field was cut off, perhaps in the middle of a secret.
    const isCut = text.length >= MAX_FIELD_LENGTH;
    if (hasUnknown) return isCut || text.includes('$$');
    return doubled.some((value) => text.includes(isCut ? value.slice(0, 4) : value));
  };
  const mask = (text: string): string => {
    onMasked(text);
    return maskValue(salt, text);
  };
  const maskService = (service: DesiredService): DesiredService => {
    const fields = { ...service.fields };
    const exact = { ...service.exact };
    for (const [path, text] of Object.entries(fields)) {
      if (!showsSecret(text) && !(ARGUMENT.test(path) && words?.test(text))) continue;
      fields[path] = mask(text);
      if (isSetting(path)) exact[path] ??= text;
    }
    const { build } = service;
    return {
      ...service,
      fields,
      ...(build && { build: { ...build, context: maskBuildContext(build.context, salt, [...values, ...doubled]) } }),
      ...(Object.keys(exact).length > 0 && { exact }),
    };
  };
  const masked = structuredClone({ ...desired, services: desired.services.map(maskService) });
  for (const { spec } of masked.swarm?.services ?? []) {
    const container = spec.TaskTemplate.ContainerSpec;
    for (const key of (['Command', 'Args'] as const).filter((name) => container[name]))
      Object.assign(container, {
        [key]: mapStrings(container[key], (text) => (words?.test(text) ? mask(text) : text)),
      });
  }
  return masked;
}
