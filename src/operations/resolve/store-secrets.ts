// Finds a stack's references to external secret stores, refreshes their values, and reports any reference that stays unresolved.
import { parseProject } from '../../core/compose/project.ts';
import { Fault } from '../../core/fault.ts';
import type { SecretRef } from '../../core/render/app/render-app.ts';
import { withoutUnset } from '../../core/render/interpolation.ts';
import { COMMON_STORE_SCHEMES } from '../../core/render/secrets/incomplete-secrets.ts';
import { encodeToken } from '../../core/render/secrets/token.ts';
import { checkLiteralText, parseRef, toStoreRef } from '../../core/spec/ref.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Resolution } from './resolution.ts';

/** Replaces each reference among an env file's `values` with a token. Returns null if the file has none. */
export function tokenizeStoreRefs(
  resolution: Resolution,
  text: string,
  values: ReadonlyMap<string, string>,
): string | null {
  const lines = text.split('\n');
  const names = lines.map((line) => /^\s*(?:export\s+)?([\w.-]+)\s*[=:]/.exec(line)?.[1]);
  let isChanged = false;
  for (const [name, value] of values) {
    const ref = toStoreRef(withoutUnset(value), resolution.deps.settings.secretSchemes);
    const index = ref === null ? -1 : names.lastIndexOf(name);
    if (ref === null || index < 0) continue;
    const key = parseRef(ref)?.path ?? '';
    resolution.storeSecrets.push({ ref, stack: resolution.stack.name, scheme: 'store', key, scopes: [], policy: null });
    lines[index] = `${name}=${encodeToken(ref)}`;
    isChanged = true;
  }
  return isChanged ? lines.join('\n') : null;
}

/** Reads each value once for a new version of the stack. Healing, retries and a repeated plan use the cached values. */
export async function refreshStoreSecrets(
  resolution: Resolution,
  secrets: readonly SecretRef[],
  inputDigest: string,
): Promise<void> {
  const { deps, stack, secretUse } = resolution;
  const stores = deps.providers?.store;
  const keys = secrets.flatMap(({ scheme, key }) => (scheme === 'store' ? key : []));
  if (!stores || keys.length === 0 || secretUse === 'closed') return;
  const known = [deps.store.applied(stack.name)?.desired, deps.store.resolved(stack.name)];
  if (known.some((desired) => desired?.inputDigest === inputDigest)) return;
  const { storeReads } = deps.state.stack;
  const earlier = storeReads.get(stack.name);
  const answered = new Map(earlier?.inputDigest === inputDigest ? Object.entries(earlier.answered) : []);
  const record = (key: string, isAnswered: boolean): void =>
    storeReads.put(stack.name, { inputDigest, answered: Object.fromEntries(answered.set(key, isAnswered)) });
  for (const key of keys.filter((key) => !answered.get(key)))
    try {
      await stores.refresh(key, { isRetry: answered.has(key) });
      record(key, true);
    } catch (error) {
      record(key, false);
      if (!(error instanceof Fault) || deps.state.controller.storeSecrets.get(key) === null) throw error;
      resolution.warn({
        code: 'SECRET_STORE_FAILED',
        summary: `using cached secrets: ${error.message}`,
        help: 'once the store answers, run `windlass vault refresh`',
      });
      // Each further attempt may take a whole timeout.
      return;
    }
}

/** `model` and the `variables` of its secrets and configs must still have their tokens, so that no secret's value is searched. */
export function warnAboutUnresolvedRefs(resolution: Resolution, model: string, variables: object): void {
  const configured = resolution.deps.settings.secretSchemes ?? [];
  const pattern = new RegExp(`(?<![\\w+.-])(${[...configured, ...COMMON_STORE_SCHEMES].join('|')})://`);
  const text = model + JSON.stringify(variables);
  if (!pattern.test(text) && !checkLiteralText(text, [])) return;
  const { services, configs, secrets } = parseProject(model);
  const search = (value: unknown, path: readonly string[]): void => {
    const isExtension = path[2]?.startsWith('x-');
    const runtimeRef = typeof value === 'string' && !isExtension && checkLiteralText(value, path);
    if (runtimeRef) resolution.warn(runtimeRef);
    const scheme = typeof value === 'string' ? pattern.exec(value)?.[1] : undefined;
    if (scheme !== undefined)
      resolution.warn({
        code: 'SECRET_NOT_OPENED',
        summary: `${path.join('.')} contains an unresolved ${scheme}:// reference, which the container gets as text`,
        help: configured.includes(scheme)
          ? 'make the reference the whole value of a variable in `vars`, or in an env file with a relative path'
          : `give a command for \`${scheme}\` under \`secrets.stores\` in windlass.yaml`,
      });
    else if (typeof value === 'object' && value !== null)
      for (const [key, item] of Object.entries(value)) search(item, [...path, key]);
  };
  search({ services, configs, secrets, variables }, []);
}

/**
 * Selects the warnings about secrets. Plans and deploys show them, but leave a resolve's other warnings to `validate`.
 */
export function listSecretWarnings({ diagnostics }: Resolution): Pick<Desired, 'secretWarnings'> {
  const secretWarnings = diagnostics
    .filter(({ code }) => ['SECRET_NOT_OPENED', 'SECRET_STORE_FAILED', 'REF_NOT_RESOLVED'].includes(code))
    .map(({ summary, help }) => `${summary}; ${help}`);
  return secretWarnings.length === 0 ? {} : { secretWarnings };
}
