// Removes, once for each state directory, the secrets that releases up to 0.8 stored in clear.
import { scrubStateFiles } from '../adapters/sqlite/scrub.ts';
import { findController } from '../app/system/controller-link.ts';
import { Fault } from '../core/fault.ts';
import { mapStrings } from '../core/json.ts';
import { maskStoredDesired } from '../core/render/secrets/mask-stored.ts';
import { HIDDEN } from '../core/render/secrets/secret-values.ts';
import type { Desired } from '../core/state/desired.ts';
import { LOCAL_NODE } from '../core/state/placement.ts';
import { getNodeName } from '../core/state/stack-id.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import { openKeptValues } from '../operations/resolve/past-secrets.ts';
import { hideSecretFiles } from '../operations/resolve/secret-files.ts';

/** The tables and keys whose texts are only shown. Other values may be hashed, or name data. */
const SHOWN_PLACES = /^(?:events|runs|conditions|attempts|deploy-steps)$|^(?:hook-log|job-log|job|notify-\w+)\//;
const TEXT_FIELDS = new Set(['message', 'title', 'text', 'changes', 'tail', 'lines', 'output', 'healthCheck']);
/** The changed fields at the end of a change's line, from the first one that holds free text. */
const CHANGED_FIELDS = /(?<=\(|, )((?!image:|volumes\.|ports\.)[a-z_]+(?:\.\S+)?): (.* → .*)/s;

/** A failure stops no command, and the next one tries again. */
export async function scrubState(deps: Dependencies, warn: (line: string) => void): Promise<void> {
  const { scrub, salt } = deps.state.controller;
  try {
    // A state without a salt has never resolved a stack.
    const stored = salt.get();
    const isClean = stored === null || scrubStateFiles(deps.settings.stateDir, await createRewrite(deps, stored));
    // The controller that ran at the first try is of an earlier release, and may store more until it ends.
    const running = findController({ deps })?.owner;
    const { formerController } = scrub.get() ?? { formerController: running };
    const isDone = isClean && (running === undefined || running !== formerController);
    scrub.put({ isDone, formerController });
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    warn(`warning: cannot remove the secrets that an earlier release stored in clear: ${error.message}`);
  }
}

async function createRewrite(deps: Dependencies, salt: string): Promise<(value: unknown, place: string) => unknown> {
  const { state, store } = deps;
  const known = new Map<string, { values: string[]; digest: string | undefined; hasRefs: boolean }>();
  for (const [stack, { secrets }] of state.stack.resolveMetadata.entries()) {
    const { values, isComplete } = await openKeptValues(deps, stack);
    const digest = isComplete ? store.applied(stack)?.desired.digest : undefined;
    known.set(stack, { values, digest, hasRefs: secrets.length > 0 });
    for (const value of values) deps.hide(value);
    // Another node may not answer, and every command would wait for it.
    if (getNodeName(stack) === LOCAL_NODE) await hideSecretFiles(deps, stack);
  }
  const masked = new Set<string>();
  const hasRefs = known.values().some((secrets) => secrets.hasRefs);

  const maskDesired = (desired: Desired): Desired => {
    // Later releases trace the values of a stack, and mask every spelling.
    if (desired.values) return desired;
    const secrets = known.get(desired.stack);
    const hasUnknown = (secrets?.hasRefs ?? true) && desired.digest !== secrets?.digest;
    const onMasked = (text: string): void => void masked.add(text);
    return maskStoredDesired(desired, { salt, values: secrets?.values ?? [], hasUnknown, onMasked });
  };
  // The values in a change may be forgotten by now, or shortened so that redaction does not find them.
  const scrubText = (text: string): string =>
    deps.redact(text).replace(CHANGED_FIELDS, (all, path: string, rest: string) => {
      const isSuspect = (hasRefs && /\$\$|…/.test(rest)) || masked.values().some((value) => rest.includes(value));
      return isSuspect ? `${path}: ${HIDDEN} → ${HIDDEN})` : all;
    });
  const walk = (value: unknown, isShown: boolean): unknown => {
    if (typeof value !== 'object' || value === null) return value;
    if (Array.isArray(value)) return value.map((item) => walk(item, isShown));
    if ('digestUnscaled' in value && 'services' in value) return maskDesired(value as Desired);
    const entries = Object.entries(value).map(([key, item]) => [
      key,
      isShown && TEXT_FIELDS.has(key) ? mapStrings(item, scrubText) : walk(item, isShown),
    ]);
    return Object.fromEntries(entries);
  };
  return (value, place) => {
    const isShown = SHOWN_PLACES.test(place);
    return isShown && typeof value === 'string' ? scrubText(value) : walk(value, isShown);
  };
}
