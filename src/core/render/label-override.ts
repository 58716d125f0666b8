// Adds content digests as labels, so that Compose recreates a service when its files change.
import { type ComposeProject, parseEscapedProject } from '../compose/project.ts';
import type { MountedContent } from '../state/desired.ts';
import { LABELS } from '../state/labels.ts';
import { hashProject } from './config-hash.ts';
import { digestParts, listMountedContent } from './content-digests.ts';
import type { ProjectContext } from './project-context.ts';
import { getRawField, parseRawJson, stringifyRawJson, toJs, withoutFields } from './raw-json.ts';

const filterRecreating = (mounts: readonly MountedContent[]): readonly MountedContent[] =>
  mounts.filter((mount) => mount.onChange.kind === 'recreate');

/** Builds the Compose override, as JSON, that adds Windlass's labels. Returns null if no service needs one. */
export function buildLabelOverride(context: ProjectContext, text: string): string | null {
  const model = parseEscapedProject(text);
  const services: Record<string, unknown> = {};
  const { services: hashes } = hashProject(text);
  for (const name of Object.keys(model.services)) {
    const labels: Record<string, string> = {};
    const mounts = filterRecreating(listMountedContent(context, model, name));
    const contents = mounts.flatMap((mount) => [mount.target, mount.digest]);
    const fixed = context.inputs?.services.get(name)?.digest;
    if (fixed) contents.push(fixed);
    if (contents.length > 0) labels[LABELS.content] = digestParts(...contents);
    const build = context.inputs?.builds.get(name);
    if (build) labels[LABELS.build] = build.digest;
    const hash = hashes.get(name);
    if (hash?.needsIds) labels[LABELS.definition] = digestParts(hash.hash, JSON.stringify(labels));
    if (Object.keys(labels).length === 0) continue;
    services[name] = build ? { labels, build: { labels: { [LABELS.build]: build.digest } } } : { labels };
  }
  if (Object.keys(services).length === 0) return null;
  const variables = buildEnvironmentQuery(model);
  return JSON.stringify({ services, ...(Object.keys(variables).length > 0 ? { [ENVIRONMENT_KEY]: variables } : {}) });
}

/** Under this top-level key, the override makes Compose interpolate the variables that configs and secrets name. */
const ENVIRONMENT_KEY = 'x-windlass-environment';
const VARIABLE = /^[A-Za-z_][A-Za-z0-9_]*$/;

function buildEnvironmentQuery(model: ComposeProject): Readonly<Record<string, string>> {
  const definitions = [model.configs, model.secrets].flatMap((section) => Object.values(section ?? {}));
  const names = definitions.map(({ environment = '' }) => environment).filter((name) => VARIABLE.test(name));
  return Object.fromEntries(names.map((name) => [name, `\${${name}-}`]));
}

/** Extracts the variables that the override had Compose interpolate, and removes their key from the project. */
export function extractEnvironment(text: string): { text: string; environment: Readonly<Record<string, string>> } {
  const project = parseRawJson(text);
  const variables = getRawField(project, ENVIRONMENT_KEY);
  if (variables === undefined) return { text, environment: {} };
  return {
    text: stringifyRawJson(withoutFields(project, [ENVIRONMENT_KEY])),
    environment: toJs(variables) as Readonly<Record<string, string>>,
  };
}
