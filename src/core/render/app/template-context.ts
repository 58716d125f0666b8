// Builds the values that an app template can use: stack, app, vars, plugs and version. Secrets appear only as tokens.

import { isMap, mapValues } from '../../json.ts';
import type { AppSpec } from '../../spec/kinds/app.ts';
import type { LoadedStack } from '../../spec/loaded.ts';
import { isSecretScheme, type MintPolicy, parseMint, parseRef } from '../../spec/ref.ts';
import { getProjectName } from '../../state/stack-id.ts';
import { encodeToken } from '../secrets/token.ts';
import { renderTemplate, type TemplateResult } from './template.ts';

/** A secret that a rendered stack uses: where to look it up, and how to generate it if it is missing. */
export interface SecretRef {
  /** The reference that is encoded in the token. */
  readonly ref: string;
  /** The stack on whose behalf it is looked up. */
  readonly stack: string;
  readonly scheme: string;
  /** The vault key, which is looked up in `scopes` in order. For other schemes it is the reference's path. */
  readonly key: string;
  readonly scopes: readonly (`stack/${string}` | `group/${string}` | 'fleet')[];
  /** Null if the secret must already exist. */
  readonly policy: MintPolicy | null;
}

export interface SecretTokenizer {
  readonly secrets: Map<string, SecretRef>;
  /** Doubles `$` in values, for text that Compose interpolates. */
  readonly forCompose: boolean;
}

export type StacksByName = ReadonlyMap<string, LoadedStack>;

/** A safety limit on chains of providers. The loader already rejects cycles. */
const MAX_PROVIDER_DEPTH = 50;

/**
 * Returns a token if the whole text is a secret reference, and null otherwise. `owner` declares the value and `reader`
 * is the stack being rendered.
 */
export function tokenizeSecret(
  text: string,
  name: string,
  owner: LoadedStack,
  reader: LoadedStack,
  tokenizer: SecretTokenizer,
): string | null {
  const mint = parseMint(text);
  if (mint && !('error' in mint)) {
    const ref = `ref+vault://stack/${owner.name}/${name}`;
    tokenizer.secrets.set(ref, {
      ref,
      stack: owner.name,
      scheme: 'vault',
      key: name,
      scopes: [`stack/${owner.name}`],
      policy: mint,
    });
    return encodeToken(ref);
  }
  const parsed = parseRef(text);
  if (!parsed || !isSecretScheme(parsed.scheme) || parsed.path === '') return null;
  const { scheme, path } = parsed;
  if (scheme !== 'vault') {
    tokenizer.secrets.set(text, { ref: text, stack: owner.name, scheme, key: path, scopes: [], policy: null });
    return encodeToken(text);
  }
  const scoped = /^(?:stack\/[^/]+|group\/[^/]+|fleet)\//.exec(path)?.[0];
  // An unscoped key resolves differently for each stack, so a provider's key is qualified with the provider's name.
  const ref = scoped !== undefined || owner.name === reader.name ? text : `ref+vault://of/${owner.name}/${path}`;
  const known = tokenizer.secrets.get(ref);
  if (!known)
    tokenizer.secrets.set(ref, {
      ref,
      stack: owner.name,
      scheme,
      key: scoped === undefined ? path : path.slice(scoped.length),
      scopes:
        scoped === undefined
          ? [`stack/${owner.name}`, ...(owner.group === null ? [] : [`group/${owner.group}` as const]), 'fleet']
          : [scoped.slice(0, -1).replace(/@local$/, '') as 'fleet'],
      policy: null,
    });
  return encodeToken(ref);
}

/** Replaces the secret references in a value with tokens, recursively. */
export function tokenizeValue(
  value: unknown,
  name: string,
  owner: LoadedStack,
  reader: LoadedStack,
  tokenizer: SecretTokenizer,
): unknown {
  if (typeof value === 'string')
    return (
      tokenizeSecret(value, name, owner, reader, tokenizer) ??
      (tokenizer.forCompose ? value.replaceAll('$', '$$$$') : value)
    );
  if (Array.isArray(value))
    return value.map((item, index) => tokenizeValue(item, `${name}.${index}`, owner, reader, tokenizer));
  if (isMap(value))
    return mapValues(value, (item, key) => tokenizeValue(item, `${name}.${key}`, owner, reader, tokenizer));
  return value;
}

export interface TemplateContextError {
  readonly summary: string;
  readonly detail: string;
}

/**
 * Builds the template context of `stack`. `reader` is the stack being rendered, which differs when `stack` is its
 * provider.
 */
export function buildTemplateContext(
  stack: LoadedStack,
  fleet: StacksByName,
  tokenizer: SecretTokenizer,
  errors: TemplateContextError[],
  reader: LoadedStack = stack,
  depth = 0,
): Record<string, unknown> {
  if (stack.layout.kind !== 'app') throw new Error(`the stack ${stack.name} has no app to render`);
  const { app } = stack.layout;
  const spec = app.spec as unknown as AppSpec;
  const vars = mapValues(stack.vars, (value, name) => tokenizeValue(value, name, stack, reader, tokenizer));
  const plugs: Record<string, unknown> = {};
  for (const [plug, declaration] of Object.entries(spec.plugs ?? {})) {
    const provider = stack.integrate[plug];
    // An unconnected optional plug is null rather than undefined, so that `{% if plugs.x %}` works in strict mode.
    plugs[plug] =
      provider === undefined
        ? null
        : renderProvidedValues(provider, declaration.interface, stack, fleet, tokenizer, errors, reader, depth);
  }
  return {
    stack: {
      name: getProjectName(stack.name),
      node: stack.node,
      runtime: stack.runtime,
      group: stack.group,
      replicas: stack.replicas,
    },
    app: { name: app.name, version: spec.version },
    version: app.version,
    vars,
    plugs,
  };
}

function renderProvidedValues(
  name: string,
  interfaceName: string,
  consumer: LoadedStack,
  fleet: StacksByName,
  tokenizer: SecretTokenizer,
  errors: TemplateContextError[],
  reader: LoadedStack,
  depth: number,
): Record<string, unknown> | null {
  const provider = fleet.get(name);
  const provides =
    provider?.layout.kind === 'app' ? (provider.layout.app.spec as unknown as AppSpec).provides : undefined;
  const values = provides?.[interfaceName];
  if (!provider || !values || depth >= MAX_PROVIDER_DEPTH) {
    errors.push({
      summary: provider
        ? `the stack \`${name}\` does not provide \`${interfaceName}\``
        : `the stack \`${name}\` cannot be read`,
      detail: `\`${consumer.name}\` integrates it`,
    });
    return null;
  }
  const context = buildTemplateContext(provider, fleet, tokenizer, errors, reader, depth + 1);
  const result: Record<string, unknown> = {};
  for (const [key, value] of Object.entries(values)) {
    if (typeof value !== 'string') {
      result[key] = value;
      continue;
    }
    const rendered: TemplateResult = value.includes('{')
      ? renderTemplate(value, context)
      : { text: tokenizer.forCompose ? value.replaceAll('$', '$$$$') : value };
    if ('error' in rendered) {
      errors.push({
        summary: `the app of \`${name}\` cannot provide \`${interfaceName}.${key}\`: ${rendered.error}`,
        detail: `in ${value}`,
      });
      continue;
    }
    result[key] =
      tokenizeSecret(rendered.text, `provides.${interfaceName}.${key}`, provider, reader, tokenizer) ?? rendered.text;
  }
  const project = getProjectName(provider.name);
  return { ...result, stack: project, network: `${project}_default` };
}
