// Decides which ref a source follows when the configuration gives a short name or none. The choice is stored with each accepted
// commit, so that deleting or adding a ref on the remote never moves a deployed fleet to another one.
import { Fault } from '../../core/fault.ts';
import { isTagNamedBy } from '../../core/trust/signature/tag-name.ts';
import type { SourceSpec } from '../../ports/source.ts';
import { parseRef } from './source-address.ts';

export const MAIN_REF = 'refs/heads/main';

export interface RemoteRefs {
  readonly names: readonly string[];
  /** The branch that the remote's HEAD points to. */
  readonly defaultBranch: string | null;
}

export interface RefHints {
  /** The source of the last commit that this state directory accepted. */
  readonly lastAccepted?: SourceSpec | undefined;
  /** The full ref that the anchor in windlass.yaml names. */
  readonly anchorRef?: string | undefined;
}

/** The refs that `requested` can mean, best first. Throws USAGE for an invalid name. */
export function listCandidates(requested: string): readonly [string, ...string[]] {
  if (requested === '') return [MAIN_REF, 'HEAD'];
  const full = parseRef(requested);
  return full === requested ? [full] : [full, `refs/tags/${requested}`];
}

/** The full ref, if it is known without asking the remote. */
export function findKnownRef({ url, ref }: SourceSpec, { lastAccepted, anchorRef }: RefHints): string | null {
  const candidates = listCandidates(ref);
  if (candidates.length === 1) return candidates[0];
  if (lastAccepted?.url === url) {
    const accepted = parseRef(lastAccepted.ref);
    if (lastAccepted.requestedRef === ref || accepted === candidates[0]) return accepted;
  }
  return anchorRef !== undefined && (ref === '' || candidates.includes(anchorRef)) ? anchorRef : null;
}

/** Returns `HEAD` for a detached HEAD, and null if the remote has no candidate. */
export function chooseRef(candidates: readonly string[], remote: RemoteRefs): string | null {
  const found = candidates.find((name) => remote.names.includes(name)) ?? null;
  return found === 'HEAD' && remote.defaultBranch !== null ? parseRef(remote.defaultBranch) : found;
}

/** The spec to show and store once `fullRef` is chosen. */
export function withChosenRef(spec: SourceSpec, fullRef: string): SourceSpec {
  const ref = fullRef.replace(/^refs\/heads\/(?!refs\/)/, '');
  if (spec.ref === ref || spec.ref === fullRef) return spec;
  return fullRef === MAIN_REF ? { ...spec, ref } : { ...spec, ref, requestedRef: spec.ref };
}

/** Parses the output of `git ls-remote --symref`. */
export function parseRemoteRefs(output: string): RemoteRefs {
  return {
    names: output.split('\n').flatMap((line) => /^[0-9a-f]+\t(.+)$/s.exec(line)?.[1] ?? []),
    defaultBranch: /^ref: (refs\/heads\/\S+)\tHEAD$/m.exec(output)?.[1] ?? null,
  };
}

/** Throws GIT_REFUSED if `ref` points to a signed tag of another name, such as an older release. */
export async function refuseRenamedTag(source: string, ref: string, tag: Uint8Array): Promise<void> {
  const { readGitObject } = await import('../../core/trust/signature/git-object.ts');
  const parsed = readGitObject('tag', tag, { strict: false });
  if (parsed.kind === 'refused')
    throw new Fault('GIT_REFUSED', `${source}: ${ref} points to a malformed tag (${parsed.reason})`, {
      data: { reason: parsed.reason, cure: 'create the tag again with git tag -f, and push it' },
    });
  const { object } = parsed;
  if (object.kind !== 'tag' || object.signature === null || isTagNamedBy(object.name, ref)) return;
  throw new Fault(
    'GIT_REFUSED',
    `${source}: ${ref} points to a tag that was signed as ${JSON.stringify(object.name)}`,
    {
      data: { reason: 'tag-name-mismatch', cure: 'sign a tag under the tracked name with git tag -s -f, and push it' },
    },
  );
}
