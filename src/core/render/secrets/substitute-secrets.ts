// Puts secret values into a resolved project and updates the labels that depend on them.
import { listServiceFiles, parseEscapedProject } from '../../compose/project.ts';
import { LABELS } from '../../state/labels.ts';
import { digestParts, getInjectedContent } from '../content-digests.ts';
import type { ProjectContext } from '../project-context.ts';
import { mapSection, parseRawJson, rawString, stringifyRawJson } from '../raw-json.ts';
import { escapeGoJson, findTokens, replaceTokens } from './token.ts';

/**
 * Replaces secret tokens with their values. The content labels were computed from names and references only, so they
 * are updated too. Otherwise Compose would not recreate a container when a value changes.
 */
export function substituteSecrets(
  context: ProjectContext,
  tokenized: string,
  resolveSecret: (ref: string) => string,
): string {
  // Escape values as Compose does, with `$` doubled: the model is parsed as a Compose file again and its text is
  // hashed.
  const substitute = (text: string) =>
    replaceTokens(text, (ref) => escapeGoJson(resolveSecret(ref)).replaceAll('$', '$$$$'));
  const labels = rehashLabels(context, tokenized, resolveSecret);
  return substitute(labels.size === 0 ? tokenized : withLabels(tokenized, labels));
}

/**
 * Recomputes, by service, the labels that depend on secrets or variables. They are salted because `docker inspect`
 * shows them.
 */
function rehashLabels(
  context: ProjectContext,
  tokenized: string,
  resolveSecret: (ref: string) => string,
): ReadonlyMap<string, Readonly<Record<string, string>>> {
  const model = parseEscapedProject(tokenized);
  const byService = new Map<string, Readonly<Record<string, string>>>();
  for (const [name, service] of Object.entries(model.services)) {
    const injected = listServiceFiles(model, name).map(({ definition }) => getInjectedContent(context, definition));
    const values = injected.filter(([, variable]) => variable !== null);
    const updated: Record<string, string> = {};
    const rehash = (label: string, content: string): void => {
      const before = service.labels?.[label];
      const refs = findTokens(content);
      if (before === undefined || refs.length + values.length === 0) return;
      updated[label] = digestParts(
        context.salt,
        before,
        JSON.stringify([values, refs.map((ref) => [ref, resolveSecret(ref)])]),
      );
    };
    rehash(LABELS.content, JSON.stringify(injected));
    // The definition label replaces Compose's hash in the diff, so it must cover every secret of the service.
    rehash(LABELS.definition, JSON.stringify([injected, service]));
    if (Object.keys(updated).length > 0) byService.set(name, updated);
  }
  return byService;
}

/** Changes the values of existing service labels. It adds no labels. */
function withLabels(text: string, labels: ReadonlyMap<string, Readonly<Record<string, string>>>): string {
  const project = mapSection(parseRawJson(text), 'services', (service, name) => {
    const replacements = labels.get(name) ?? {};
    return mapSection(service, 'labels', (label, key) => {
      const replacement = Object.hasOwn(replacements, key) ? replacements[key] : undefined;
      return replacement === undefined ? label : rawString(replacement);
    });
  });
  return stringifyRawJson(project);
}
