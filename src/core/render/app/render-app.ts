// Renders an app stack into one Compose file. Secrets become tokens, and errors are returned as diagnostics.

import { isMap, mapStrings, type UnknownMap } from '../../json.ts';
import { type Diagnostic, hasErrors, type Place, sortDiagnostics } from '../../spec/diagnostic.ts';
import type { AppSpec } from '../../spec/kinds/app.ts';
import { checkBackupReferences } from '../../spec/kinds/backup.ts';
import { type Extension, parseServiceExtension } from '../../spec/load/compose/scan.ts';
import type { LoadedApp, LoadedStack } from '../../spec/loaded.ts';
import { didYouMean, formatNameList } from '../../spec/suggest.ts';
import { type Checked, checkText } from '../../spec/validate/check-document.ts';
import { parseDocument, stringifyDocument } from '../../spec/yaml.ts';
import type { VolumeOwner } from '../../state/desired.ts';
import { findTokens } from '../secrets/token.ts';
import { adaptToSwarm } from './adapt-to-swarm.ts';
import { renderTemplate } from './template.ts';
import {
  buildTemplateContext,
  type SecretRef,
  type SecretTokenizer,
  type StacksByName,
  type TemplateContextError,
  tokenizeSecret,
} from './template-context.ts';
import { extractVolumeOwners, mergeOwners } from './volume-owner.ts';

export type { SecretRef } from './template-context.ts';

export interface RenderInput {
  readonly stack: LoadedStack;
  /** All stacks by name, for looking up providers. */
  readonly fleet: StacksByName;
}

export interface RenderedApp {
  /** A Compose file in YAML; '' when there are errors. */
  readonly text: string;
  /** The volume owners, which refer to volumes by their key in the Compose file. */
  readonly owners: readonly VolumeOwner[];
  /** The secrets whose tokens appear in `text`. */
  readonly secrets: readonly SecretRef[];
  /** The `x-windlass` settings, by service. */
  readonly extensions: Readonly<Record<string, Extension>>;
  readonly diagnostics: readonly Diagnostic[];
}

/** Collects diagnostics about one stack. */
class DiagnosticCollector {
  readonly all: Diagnostic[] = [];
  readonly #stack: string;
  constructor(stack: string) {
    this.#stack = stack;
  }
  error(code: string, place: Place, summary: string, detail: string, more: { help?: string } = {}): void {
    this.all.push({ severity: 'error', code, summary, detail, ...more, place, stack: this.#stack });
  }
  services(place: Place, wanted: Iterable<string>, known: readonly string[], where: string): void {
    for (const service of wanted)
      if (!known.includes(service))
        this.error(
          'SERVICE_UNKNOWN',
          place,
          `unknown service \`${service}\` in ${where}`,
          `expected one of ${formatNameList(known)}`,
          didYouMean(service, known),
        );
  }
}

export function renderApp({ stack, fleet }: RenderInput): RenderedApp {
  if (stack.layout.kind !== 'app') throw new Error(`the stack ${stack.name} is a plain project: Compose renders it`);
  const { app } = stack.layout;
  const collector = new DiagnosticCollector(stack.name);
  const tokenizer: SecretTokenizer = { secrets: new Map(), forCompose: true };
  const contextErrors: TemplateContextError[] = [];
  const context = buildTemplateContext(stack, fleet, tokenizer, contextErrors);
  for (const error of contextErrors) collector.error('PROVIDER_INVALID', stack.place, error.summary, error.detail);
  const template: Place = { file: app.template.path, line: 0, column: 0 };
  const failed = (): RenderedApp => ({
    text: '',
    owners: [],
    secrets: [],
    extensions: {},
    diagnostics: sortDiagnostics(collector.all),
  });
  const project = hasErrors(collector.all) ? null : renderProject(app, context, template, collector);
  if (project === null) return failed();

  const { services } = project;
  const names = Object.keys(services);
  const owners: VolumeOwner[] = [];
  const extensions: Record<string, Extension> = {};
  const renderedServices: UnknownMap = {};
  for (const [name, value] of Object.entries(services)) {
    if (!isMap(value)) {
      collector.error(
        'TEMPLATE_RESULT_INVALID',
        template,
        `the service \`${name}\` is not a map`,
        'expected a map with `image`',
      );
      continue;
    }
    const { 'x-windlass': settings, ...service } = value;
    if (settings !== undefined) {
      const extension = parseServiceExtension(settings, () => template);
      collector.all.push(...extension.diagnostics.map((diagnostic) => ({ ...diagnostic, stack: stack.name })));
      extensions[name] = extension.value;
    }
    if (Array.isArray(service.volumes)) {
      const extracted = extractVolumeOwners(name, service.volumes);
      service.volumes = extracted.volumes;
      owners.push(...extracted.owners);
      for (const error of extracted.errors) collector.error('OWNER_INVALID', template, error.summary, error.detail);
    }
    renderedServices[name] = service;
  }
  const merged = mergeOwners(owners);
  for (const error of merged.errors) collector.error('OWNER_INVALID', template, error.summary, error.detail);
  const spec = app.spec as unknown as AppSpec;
  const appFile: Place = { file: `${app.directory}/app.yaml`, line: 0, column: 0 };
  collector.services(appFile, Object.keys(spec.ports ?? {}), names, '`ports`');
  collector.services(stack.place, Object.keys(stack.ports), names, '`ports`');
  collector.services(stack.place, Object.keys(stack.replicas), names, '`replicas`');
  collector.services(stack.place, Object.keys(stack.ask ?? {}), names, '`ask`');
  const backup = readAppBackup(app);
  if (backup?.value)
    for (const error of checkBackupReferences(backup.value, { jobs: null, services: names }, backup.place))
      collector.all.push({ ...error, stack: stack.name });
  if (hasErrors(collector.all)) return failed();

  for (const ports of [spec.ports ?? {}, stack.ports])
    for (const [name, published] of Object.entries(ports)) {
      const service = renderedServices[name] as UnknownMap;
      service.ports = [...(Array.isArray(service.ports) ? service.ports : []), ...published];
    }
  for (const [name, count] of Object.entries(stack.replicas)) {
    const service = renderedServices[name] as UnknownMap;
    service.deploy = { ...(isMap(service.deploy) ? service.deploy : {}), replicas: count };
    if (service.scale !== undefined) service.scale = count;
  }
  const { name: _project, ...rest } = project;
  const file = { ...rest, services: renderedServices };
  const adapted = stack.runtime === 'swarm' ? adaptToSwarm(file, merged.owners) : file;
  const text = stringifyDocument(mapStrings(adapted, (value) => tokenizeLiteralRef(value, stack, tokenizer)));
  const used = new Set(findTokens(text));
  return {
    text,
    owners: merged.owners,
    secrets: [...tokenizer.secrets.values()].filter((secret) => used.has(secret.ref)),
    extensions,
    diagnostics: sortDiagnostics(collector.all),
  };
}

/** Renders the template, and parses the result. Returns null after reporting why that is no Compose file. */
function renderProject(
  app: LoadedApp,
  context: Readonly<UnknownMap>,
  template: Place,
  collector: DiagnosticCollector,
): (UnknownMap & { services: UnknownMap }) | null {
  const rendered = renderTemplate(app.template.text, context);
  if ('error' in rendered) {
    const line = app.template.text.split('\n')[rendered.line - 1]?.trim() ?? '';
    collector.error(
      'TEMPLATE_FAILED',
      { ...template, line: rendered.line, column: rendered.line > 0 ? 1 : 0 },
      `the template cannot be rendered: ${rendered.error}`,
      line === '' ? 'see the template' : `in: ${line.slice(0, 200)}`,
      rendered.error === 'undefined value' ? { help: `use one of ${formatNameList(listContextNames(context))}` } : {},
    );
    return null;
  }
  const { parsed, diagnostics } = parseDocument(app.template.path, rendered.text);
  if (!parsed) {
    const lines = rendered.text.split('\n');
    for (const error of diagnostics) {
      const line = error.place?.line ?? 0;
      collector.error(
        'TEMPLATE_RESULT_INVALID',
        template,
        `the rendered template is not valid YAML: ${error.summary}`,
        line === 0 ? (error.detail ?? '') : `line ${line} of the result: ${(lines[line - 1] ?? '').slice(0, 200)}`,
        { help: 'use `{{ value | tojson }}` for values that may contain quotes, colons or newlines' },
      );
    }
    return null;
  }
  const project = parsed.value;
  if (!isMap(project) || !isMap(project.services)) {
    collector.error(
      'TEMPLATE_RESULT_INVALID',
      template,
      'the rendered template is not a Compose file',
      'expected a map with `services`',
    );
    return null;
  }
  return { ...project, services: project.services };
}

const backups = new WeakMap<LoadedApp, Checked<'Backup'> | null>();

/**
 * Parses the app's backup.yaml, or returns null if it has none. The result is cached, because stacks can share an app.
 */
export function readAppBackup(app: LoadedApp): Checked<'Backup'> | null {
  const cached = backups.get(app);
  if (cached !== undefined) return cached;
  const text = app.texts['backup.yaml'];
  const checked = text === undefined ? null : checkText('Backup', `${app.directory}/backup.yaml`, text);
  backups.set(app, checked);
  return checked;
}

/** Tokenizes a secret reference that the template contains literally, as a whole value or after `NAME=`. */
function tokenizeLiteralRef(value: string, stack: LoadedStack, tokenizer: SecretTokenizer): string {
  const [, assignment = '', ref] = /^([A-Za-z_][A-Za-z0-9_]*=)?(ref\+.+)$/s.exec(value) ?? [];
  return ref === undefined ? value : assignment + (tokenizeSecret(ref, '', stack, stack, tokenizer) ?? ref);
}

function listContextNames(context: Readonly<Record<string, unknown>>): string[] {
  return Object.entries(context).flatMap(([name, value]) =>
    isMap(value) ? Object.keys(value).map((key) => `${name}.${key}`) : [name],
  );
}
