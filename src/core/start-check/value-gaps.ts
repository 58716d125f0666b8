// The places where a service's definition lacks a value, and what a deploy of that definition would take from the service.

import type { FaultCode } from '../fault.ts';
import { getImageName } from '../images/image-name.ts';
import { isOutgoingSecret, isSecretName } from '../render/secrets/secret-names.ts';
import { maskValue } from '../render/secrets/secret-values.ts';
import { formatNameList } from '../spec/suggest.ts';
import type { Desired, DesiredService, ValueGap } from '../state/desired.ts';
import { hasSameValue, listFieldPaths, listVariablePaths, readMaskedFields } from '../state/service-fields.ts';

/** How the name of an unset variable starts if the real name may be a part of a password. */
export const MASKED_VARIABLE = 'a $variable in ';

/** A gap that the deployed version does not have. It either takes a value away, or leaves a secret easy to guess. */
export type NewGap = ValueGap & { readonly isLoss: boolean };

const INCOMPLETE = { code: 'SECRET_INCOMPLETE', what: 'a blank or shortened secret' } as const;
const SECRET_GAPS: Partial<Record<ValueGap['kind'], { readonly code: FaultCode; readonly what: string }>> = {
  reference: { code: 'SECRET_NOT_OPENED', what: 'a secret reference as text' },
  named: { code: 'SECRET_IN_NAME', what: 'a secret in clear' },
};

export const getGapCode = ({ isLoss, kind }: NewGap): FaultCode =>
  isLoss ? 'VALUE_LOST' : (SECRET_GAPS[kind] ?? INCOMPLETE).code;

/** Reads the stored fields of a setting, or the digest of the config or secret that `path` names. */
function readSetting(service: DesiredService, path: string): readonly string[] {
  const file = service.mounts.find(({ kind, source }) => `${kind}s.${source}` === path);
  return file ? [file.digest] : readMaskedFields(service, path);
}

/** Whether `after` is `before` with something left out. */
function isCutFrom(before: string, after: string): boolean {
  let matched = 0;
  for (let index = 0; index < before.length; index++) if (before[index] === after[matched]) matched++;
  return matched === after.length;
}

/** Replaces the gap of an emptied `env_file` with one for each variable that the deployed service got from the file. */
function expandGap(gap: ValueGap, deployed: Desired, desired: Desired): ValueGap[] {
  if (gap.kind !== 'emptied' || gap.path !== 'environment') return [gap];
  const listPaths = ({ services }: Desired): readonly string[] =>
    services.filter(({ name }) => name === gap.service).flatMap(listVariablePaths);
  // A commit may give the variable a new value in another place.
  const replaced = desired.inputDigest === deployed.inputDigest ? [] : listPaths(desired);
  return listPaths(deployed).flatMap((path) => {
    const files = deployed.values ? deployed.values.sources[gap.service]?.[path] : deployed.hostInputs;
    return files?.includes(gap.file) && !replaced.includes(path) ? { ...gap, path } : [];
  });
}

/** A change of these fields does not tell a program to do without a secret, or to read it elsewhere. */
const UNRELATED_FIELD = /^(?:image|labels|environment)(?:\.|$)/;

/** Lists the secrets whose line has left an `env_file` on the host, with no new variable or other setting to explain it. */
function listDroppedSecrets(desired: Desired, deployed: Desired | undefined): ValueGap[] {
  if (!deployed?.values) return [];
  const { sources } = deployed.values;
  const programs = [desired.stack, ...desired.services.flatMap(({ name, image }) => [name, getImageName(image)])];
  return deployed.services.flatMap((before) => {
    const service = before.name;
    const had = listVariablePaths(before);
    const after = desired.services.find(({ name }) => name === service);
    const has = after ? listVariablePaths(after) : [];
    if (!after || has.some((path) => !had.includes(path))) return [];
    const isCommit = deployed.inputDigest !== desired.inputDigest;
    const fields = [...listFieldPaths(before), ...listFieldPaths(after)].filter((path) => !UNRELATED_FIELD.test(path));
    if (isCommit && fields.some((path) => hasSameValue(before, after, path) === false)) return [];
    // A commit may also have taken the whole file from the service.
    const files = isCommit ? Object.values(desired.values?.sources[service] ?? {}).flat() : desired.hostInputs;
    return had.flatMap((path): ValueGap[] => {
      const name = path.slice('environment.'.length);
      const file = sources[service]?.[path]?.find(
        (source) => desired.hostInputs?.includes(source) && files?.includes(source),
      );
      const isDropped = file && !has.includes(path) && isSecretName(name) && !isOutgoingSecret(name, programs);
      return isDropped ? [{ service, path, kind: 'dropped', file, variables: [] }] : [];
    });
  });
}

/** Whether the deployed setting did not lack one of the gap's variables. Earlier releases recorded only the names. */
function isNewlyUnset({ service, path, variables }: ValueGap, { values, unset = [] }: Desired): boolean {
  const known = values?.gaps.filter((gap) => gap.kind === 'unset' && gap.service === service && gap.path === path);
  const names = known?.flatMap((gap) => gap.variables) ?? unset;
  return variables.some((name) => !names.includes(name));
}

/** Whether the gap is the reason for a changed setting. A commit may also have added an optional variable to it. */
function explainsChange(gap: ValueGap, deployed: Desired, desired: Desired): boolean {
  const before = deployed.values && (deployed.values.sources[gap.service]?.[gap.path] ?? []);
  if (gap.kind === 'emptied') {
    if (gap.variables.length === 0) return true;
    const hadValues = deployed.hostDotenvFiles?.includes(gap.file) === true;
    return hadValues && (before?.some((name) => gap.variables.includes(name)) ?? true);
  }
  if (gap.kind === 'defaulted') return before?.some((name) => gap.variables.includes(name)) ?? false;
  if (gap.kind !== 'unset') return gap.kind === 'dropped';
  if (gap.isBlank) return true;
  const after = desired.values?.sources[gap.service]?.[gap.path] ?? [];
  return isNewlyUnset(gap, deployed) && (before?.some((name) => !after.includes(name)) ?? true);
}

/** Whether the deployed service has the same incomplete secret, although the setting around that secret has changed. */
function isSecretDeployed(gap: ValueGap, deployed: Desired): boolean {
  if (deployed.values)
    return deployed.values.gaps.some(
      ({ service, path, secret }) => service === gap.service && path === gap.path && secret === gap.secret,
    );
  return gap.kind === 'unset' && !isNewlyUnset(gap, deployed);
}

/**
 * Whether no deployed service has the secret in such a name. Earlier releases recorded no gaps, so a secret is new to
 * their stack only if a name that contains it is new.
 */
function isNewlyNamed(gap: ValueGap & { readonly kind: 'named' }, deployed: Desired, desired: Desired): boolean {
  if (deployed.values)
    return !deployed.values.gaps.some(({ path, secret }) => path === gap.path && secret === gap.secret);
  const listDefinitions = ({ volumes, networks }: Desired) => (gap.path === 'volumes' ? volumes : networks);
  const had = [
    ...deployed.services.flatMap((service) => readMaskedFields(service, gap.path)),
    ...listDefinitions(deployed).map(({ name }) => name),
  ];
  return [
    ...desired.services.flatMap((service) =>
      service.name === gap.service ? gap.fields.flatMap((path) => readMaskedFields(service, path)) : [],
    ),
    ...listDefinitions(desired).flatMap(({ key, name }) => (gap.keys.includes(key) ? name : [])),
  ].some((name) => !had.includes(name));
}

/** Lists the gaps of `desired` that make a service worse off than in `deployed`. `salt` is that of the masked fields. */
export function listNewGaps(desired: Desired, deployed: Desired | undefined, salt: string): readonly NewGap[] {
  // The same value may be stored in clear in one version, and masked in the other.
  const isSame = (a = '', b = ''): boolean => a === b || a === maskValue(salt, b) || maskValue(salt, a) === b;
  return [...(desired.values?.gaps ?? []), ...listDroppedSecrets(desired, deployed)].flatMap((found): NewGap[] => {
    const after = desired.services.find(({ name }) => name === found.service);
    const before = deployed?.services.find(({ name }) => name === found.service);
    if (!after) return [];
    if (deployed && found.kind === 'named')
      return isNewlyNamed(found, deployed, desired) ? [{ ...found, isLoss: false }] : [];
    if (!deployed || !before) return found.secret ? [{ ...found, isLoss: false }] : [];
    return expandGap(found, deployed, desired).flatMap((gap): NewGap[] => {
      const [old, next] = [readSetting(before, gap.path), readSetting(after, gap.path)];
      if (old.length === next.length && old.every((value, index) => isSame(value, next[index]))) return [];
      const hadValue = old.some((value) => !isSame(value, ''));
      const replacesLiteral = gap.kind === 'unset' && isCutFrom(old.join(' '), next.join(' '));
      const wasLiteral = deployed.values !== undefined && !deployed.values.sources[gap.service]?.[gap.path];
      if (
        hadValue &&
        (explainsChange(gap, deployed, desired) || (replacesLiteral && wasLiteral && isNewlyUnset(gap, deployed)))
      )
        return [{ ...gap, isLoss: true }];
      return gap.secret && !isSecretDeployed(gap, deployed) ? [{ ...gap, isLoss: false }] : [];
    });
  });
}

function describeReference(form: string, path: string): string {
  const name = /^environment\.(\w+)$/.exec(path)?.[1] ?? 'NAME';
  const line = `${name}: "${form.endsWith('//') ? `${form}PATH` : form}"`;
  const store = /^(\w+):/.exec(form)?.[1];
  const command = store ? `, with a command for \`${store}\` under \`secrets.stores\` in windlass.yaml` : '';
  return `write \`${line}\` under \`vars\` in stack.yaml, where references are resolved${command}, and \`\${${name}}\` in the Compose file`;
}

/** Says why the gap exists, and how to close it. */
export function explainGap(gap: ValueGap): { readonly cause: string; readonly cure: string } {
  if (gap.kind === 'reference')
    return {
      cause: `a reference of the form ${gap.form} is not resolved there`,
      cure: describeReference(gap.form, gap.path),
    };
  if (gap.kind === 'named')
    return {
      cause: `${formatNameList(gap.variables, 5)} is a part of a name or mount path, which Docker and each archive show to their readers`,
      cure: 'use a variable that is no secret in the name or path',
    };
  if (gap.kind === 'emptied') return { cause: `${gap.file} is empty`, cure: `put the values back into ${gap.file}` };
  if (gap.kind === 'dropped')
    return {
      cause: `${gap.file} no longer sets it`,
      cure: `put the line back into ${gap.file}, or write \`NAME=\` there if it may be empty`,
    };
  const cause = `there is no value for ${formatNameList(gap.variables, 5)}`;
  if (gap.variables.some((name) => name.startsWith(MASKED_VARIABLE)))
    return {
      cause,
      cure: "to keep a `$` in a value, write `NAME='abc$def'` with single quotes in an env file, or `abc$$def` in a Compose file; if it is meant as a variable, set it",
    };
  return {
    cause,
    cure: `set the variable in \`vars\` of stack.yaml or in the .env, or write \`\${NAME:-}\` if it may be empty`,
  };
}

export function describeGaps(gaps: readonly NewGap[]): string {
  const [first] = gaps;
  if (!first) return '';
  const paths = formatNameList([...new Set(gaps.map(({ path }) => path))], 10);
  const { what } = SECRET_GAPS[first.kind] ?? INCOMPLETE;
  const effect = first.isLoss ? `lose the value of ${paths}` : `get ${what} in ${paths}`;
  return `${first.service} would ${effect}, because ${explainGap(first).cause}`;
}
