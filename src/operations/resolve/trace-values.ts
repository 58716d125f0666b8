// Follows the variables of each service into its settings. Compose reports that a variable is unset, but not where its
// value is missing, and the start check needs that.

import { type ComposeProject, listServiceFiles, unescapeDollars } from '../../core/compose/project.ts';
import { getImageName } from '../../core/images/image-name.ts';
import { asList, asMap, getAt, isMap } from '../../core/json.ts';
import { findUnset, interpolate, type Lookup, markUnset, withoutUnset } from '../../core/render/interpolation.ts';
import { findIncompleteSecret, findSecretReference } from '../../core/render/secrets/incomplete-secrets.ts';
import { isOutgoingSecret, isSecretName } from '../../core/render/secrets/secret-names.ts';
import { maskValue } from '../../core/render/secrets/secret-values.ts';
import { describeGaps, explainGap, getGapCode, MASKED_VARIABLE } from '../../core/start-check/value-gaps.ts';
import type { TracedValues, ValueGap } from '../../core/state/desired.ts';
import { describeUnset } from './check-variables.ts';
import type { StagedInputs } from './inputs/stage-inputs.ts';
import { RESERVED_VARIABLE } from './inputs/stand-ins.ts';
import type { Resolution } from './resolution.ts';

interface Setting {
  /** The value, with the unset variables marked. */
  readonly traced: string;
  /** The variables that the value is made of, or the `env_file` that has it, each with its own traced value. */
  readonly inputs: ReadonlyMap<string, string | undefined>;
  /** Set for a variable that is listed without a value and is unset, so that the container does not get it at all. */
  readonly isOmitted?: boolean;
}

/** Compose merges these settings by name, and accepts them as a map or as a list of `NAME=VALUE`. */
const NAMED_SETTINGS = ['environment', 'labels', 'build.args', 'deploy.labels'];
/** An override file adds to these settings, whereas it replaces the others. */
const MERGED_SETTINGS = ['volumes', 'ports', 'devices', 'extra_hosts', 'healthcheck', 'deploy', 'build', 'logging'];
/** A health check often names a password that only the container has, and a blank one opens nothing there. */
const SECRET_SETTING = /^(?:environment|(?:deploy\.)?labels|configs|secrets)\.|^(?:command|entrypoint)$/;
/** Windlass finds containers and data by these settings, so it stores them in clear. */
const NAMING_SETTINGS = ['image', 'container_name', 'volumes', 'networks'];
/** A variable such as `TLS_KEY` often has the path or name of the file with the secret, or is a switch. */
const PATH_OR_SWITCH = /\/|\.[a-z]{2,4}$|^.{0,7}$/;
/** A value such as `db_password` or `id_ed25519` names something. */
const WORDS = /^[a-z]+\d*(?:[_.-](?:[a-z]+\d*|\d+))*$/i;
/** `${NAME:-}` says that an empty value is fine. */
const MAY_BE_EMPTY = /\$\{(\w+):?-\}/g;

/** Random bytes in Base64 have slashes too, but far more capitals than a path, and do not split into words. */
const isBase64 = (value: string): boolean =>
  /^(?=.*[a-z])[A-Za-z\d+/]{16,}={0,2}$/.test(value) &&
  value.replace(/[^A-Z]/g, '').length > value.length / 5 &&
  value.split('/').some((part) => part !== '' && !WORDS.test(part));

const listTexts = (value: unknown): string[] =>
  typeof value === 'object' ? Object.values(value ?? {}).flatMap(listTexts) : [String(value ?? '')];

function traceSetting(written: unknown, lookup: Lookup): Setting {
  const template = listTexts(written).join(' ');
  const optional = Array.from(template.matchAll(MAY_BE_EMPTY), ([, name]) => name);
  const inputs = new Map<string, string | undefined>();
  const traced = interpolate(template, (name) => {
    // Windlass gives Compose some variables that no file sets.
    if (RESERVED_VARIABLE.test(name)) return lookup(name) ?? name;
    if (lookup(name) !== undefined || !optional.includes(name)) inputs.set(name, lookup(name));
    return lookup(name);
  });
  return { traced, inputs };
}

/** A name without a value has the value null. */
function listNamedValues(written: unknown): readonly (readonly [string, unknown])[] {
  if (isMap(written)) return Object.entries(written);
  return asList(written).map((item) => {
    const [name = '', ...value] = String(item).split('=');
    return [name, value.length > 0 ? value.join('=') : null];
  });
}

/** Traces the entries of `key` in one definition of a service. Those that `resolved` lacks were reset by a later file. */
function* traceNamedValues(
  key: string,
  fields: unknown,
  lookup: Lookup,
  resolved: unknown,
): Generator<[string, Setting]> {
  const entries = listNamedValues(getAt(fields, key.split('.')));
  // The name of a label often has a variable, as in `traefik.http.routers.${NAME}.rule`.
  const names = entries.flatMap(([name]) => (key.endsWith('labels') && name.includes('$') ? name : []));
  if (names.length > 0) yield [key, traceSetting(names, lookup)];
  for (const [written, value] of entries) {
    const name = withoutUnset(interpolate(written, lookup));
    const outcome = getAt(resolved, [...key.split('.'), name]);
    if (value !== null || key.endsWith('labels')) {
      if (outcome !== undefined) yield [`${key}.${name}`, traceSetting(value, lookup)];
    } else if (lookup(name) !== undefined || outcome == null) {
      const inputs = new Map([[name, lookup(name)]]);
      yield [`${key}.${name}`, { traced: lookup(name) ?? markUnset(name), inputs, isOmitted: outcome == null }];
    }
  }
}

/** Returns the settings that the service has in `project`, by their paths. */
function traceService(inputs: StagedInputs, project: ComposeProject, service: string): ReadonlyMap<string, Setting> {
  const settings = new Map<string, Setting>();
  const resolved = project.services[service];
  for (const { reference, values } of inputs.serviceEnvFiles.get(service) ?? [])
    for (const [name, traced] of values ?? [])
      settings.set(`environment.${name}`, { traced, inputs: new Map([[reference.path, traced]]) });
  const earlier = new Map<string, unknown>();
  for (const { fields, lookup } of inputs.services.get(service) ?? []) {
    for (const [key, value] of Object.entries(fields)) {
      if (NAMED_SETTINGS.includes(key) || key.startsWith('x-') || getAt(resolved, [key]) == null) continue;
      const own = key === 'build' || key === 'deploy' ? { ...asMap(value), args: null, labels: null } : value;
      earlier.set(key, MERGED_SETTINGS.includes(key) ? [earlier.get(key) ?? null, own] : own);
      settings.set(key, traceSetting(earlier.get(key), lookup));
    }
    for (const key of NAMED_SETTINGS)
      for (const [path, setting] of traceNamedValues(key, fields, lookup, resolved)) settings.set(path, setting);
  }
  for (const { kind, source } of listServiceFiles(project, service)) {
    const { fields, lookup } = inputs.definitions.get(`${kind}s.${source}`) ?? {};
    const written = fields?.['environment'] ? `\${${fields['environment']}}` : fields?.['content'];
    if (lookup && written) settings.set(`${kind}s.${source}`, traceSetting(written, lookup));
  }
  return settings;
}

/** Returns what is left of a secret in the setting, or null if an unset variable affects no secret. */
function findSecret(path: string, { traced, inputs, isOmitted }: Setting, programs: readonly string[]): string | null {
  if (isOmitted || !SECRET_SETTING.test(path)) return null;
  const isLeftOut = withoutUnset(traced) === '' && inputs.values().every((value) => value === undefined);
  if (isLeftOut && isOutgoingSecret(getName(path), programs)) return null;
  const cut = [...inputs].find(([name, value]) => isSecretName(name) && findUnset(value ?? '').length > 0);
  const isFile = path.startsWith('secrets.');
  return findIncompleteSecret(isFile ? 'secret' : getName(path), traced) ?? (cut ? withoutUnset(cut[1] ?? '') : null);
}

const getName = (path: string): string => path.slice(path.indexOf('.') + 1);

function listGaps(
  resolution: Resolution,
  { emptyDotenvFiles }: StagedInputs,
  place: Pick<ValueGap, 'service' | 'path'>,
  setting: Setting,
  { salt, programs }: { readonly salt: string; readonly programs: readonly string[] },
): ValueGap[] {
  const gaps: ValueGap[] = [];
  const isInGit = (text: string): boolean =>
    resolution.interpolatedFiles.values().some((file) => !file.isPrivate && file.text.includes(text));
  const value = withoutUnset(setting.traced);
  const unset = findUnset(setting.traced);
  const missing = [...setting.inputs.keys()].filter((name) => setting.inputs.get(name) === undefined);
  if (missing.length > 0)
    for (const file of emptyDotenvFiles) {
      const variables = describeUnset(resolution, missing);
      gaps.push({ ...place, kind: 'emptied', file, variables });
    }
  const defaulted = missing.filter((name) => [name, getName(place.path)].some(isSecretName));
  if (unset.length === 0 && defaulted.length > 0 && SECRET_SETTING.test(place.path))
    gaps.push({ ...place, kind: 'defaulted', variables: describeUnset(resolution, defaulted) });
  if (unset.length > 0) {
    const variables = describeUnset(resolution, unset);
    const secret = findSecret(place.path, setting, programs);
    const isCut = variables.some((name) => name.startsWith(MASKED_VARIABLE));
    gaps.push({
      ...place,
      kind: 'unset',
      variables,
      isBlank: value.trim() === '',
      isInGit: isCut && unset.every((name) => isInGit(`$${name}`)),
      ...(secret === null ? {} : { secret: maskValue(salt, secret) }),
    });
  }
  const { secretSchemes = [] } = resolution.deps.settings;
  const reference = SECRET_SETTING.test(place.path) && findSecretReference(getName(place.path), value, secretSchemes);
  if (reference) {
    const { form, text } = reference;
    const secret = maskValue(salt, text);
    gaps.push({ ...place, kind: 'reference', form, variables: [], secret, isInGit: isInGit(text) });
  }
  return gaps;
}

/** Lists the settings in which a secret becomes a part of a name or a mount path. */
function listNamedSecrets(
  { definitions }: StagedInputs,
  project: ComposeProject,
  { service, salt }: { readonly service: string; readonly salt: string },
  settings: ReadonlyMap<string, Setting>,
): ValueGap[] {
  const { image = '', container_name = '', volumes = [], networks = {} } = project.services[service] ?? {};
  const texts: Record<string, readonly (readonly [field: string, text: string])[]> = {
    image: [['image', image]],
    container_name: [['container_name', container_name]],
    volumes: volumes.flatMap(({ source = '', target }, index) => [
      [`volumes.${index}.source`, source],
      [`volumes.${index}.target`, target],
    ]),
  };
  const used: Record<string, readonly string[]> = {
    volumes: volumes.flatMap(({ source }) => source ?? []),
    networks: Object.keys(networks),
  };
  const known = [...settings.values()].flatMap(({ inputs }) => [...inputs]);
  return NAMING_SETTINGS.flatMap((path): ValueGap[] => {
    const names = (used[path] ?? []).flatMap((key) => {
      const definition = definitions.get(`${path}.${key}`);
      if (!definition) return [];
      const { fields, lookup } = definition;
      return { key, ...traceSetting([fields['name'], getAt(fields, ['driver_opts', 'device'])], lookup) };
    });
    const parts = new Map(
      [settings.get(path) ?? [], names]
        .flat()
        .flatMap(({ inputs, traced }) => [...inputs].filter(([, value]) => value && traced.includes(value))),
    );
    const secrets = new Map(
      [...parts, ...known].filter(([name, value = '']) => {
        if (!isSecretName(name) || (PATH_OR_SWITCH.test(value) && !isBase64(value))) return false;
        // Another variable may be made of the secret.
        if (!WORDS.test(value)) return parts.values().some((part) => part?.includes(value));
        return parts.has(name) && /pass/i.test(name);
      }),
    );
    return Array.from(secrets, ([name, value = '']) => ({
      service,
      path,
      kind: 'named',
      variables: [name],
      secret: maskValue(salt, value),
      fields: (texts[path] ?? []).flatMap(([field, text]) => (unescapeDollars(text).includes(value) ? field : [])),
      keys: names.flatMap(({ key, traced }) => (traced.includes(value) ? key : [])),
    }));
  });
}

/** `project` is Compose's output, with tokens in place of the references that Windlass resolves. */
export function traceValues(
  resolution: Resolution,
  inputs: StagedInputs,
  project: ComposeProject,
  salt: string,
): TracedValues {
  const gaps: ValueGap[] = [];
  const sources: Record<string, Record<string, string[]>> = {};
  const isComplete = (traced = ''): boolean => traced !== '' && findUnset(traced).length === 0;
  const programs = Object.entries(project.services).flatMap(([name, { image = '' }]) => [name, getImageName(image)]);
  programs.push(resolution.stack.name);
  for (const service of Object.keys(project.services)) {
    for (const { reference, isEmptyOnHost } of inputs.serviceEnvFiles.get(service) ?? [])
      if (isEmptyOnHost)
        gaps.push({ service, path: 'environment', kind: 'emptied', file: reference.path, variables: [] });
    const settings = traceService(inputs, project, service);
    gaps.push(...listNamedSecrets(inputs, project, { service, salt }, settings));
    for (const [path, setting] of settings) {
      gaps.push(...listGaps(resolution, inputs, { service, path }, setting, { salt, programs }));
      const filled = [...setting.inputs].flatMap(([name, traced]) => (isComplete(traced) ? name : []));
      if (filled.length > 0) sources[service] = Object.assign(sources[service] ?? {}, { [path]: filled });
    }
  }
  for (const gap of gaps) warnAboutSecret(resolution, gap);
  return { gaps, sources };
}

function warnAboutSecret(resolution: Resolution, gap: ValueGap): void {
  // A reference to an external store has a warning of its own. Without the host, any variable may still get its value.
  const isReported = gap.kind === 'reference' && /^\w+:/.test(gap.form);
  if (!gap.secret || isReported || (resolution.deps.settings.lacksHost && !gap.isInGit)) return;
  const [key = ''] = gap.path.split('.');
  resolution.warn({
    code: getGapCode({ ...gap, isLoss: false }),
    summary: describeGaps([{ ...gap, isLoss: false }]),
    help: explainGap(gap).cure,
    place: resolution.sources.locate(['services', gap.service, key, getName(gap.path)]) ?? resolution.stack.place,
  });
}
