// Parses a `git for-each-ref` listing of the signed `windlass/` tags about requests and policies. It also finds the
// tags that exist only under a ref that differs from the name inside the tag.
import { isTagNamedBy } from '../../core/trust/signature/tag-name.ts';
import type { ListedTag } from '../../ports/source.ts';

/** The tag's own name comes last, because it is the only field that can contain a space. */
export const TAG_LISTING_FORMAT = '--format=%(objecttype) %(objectname) %(refname) %(tag)';

/**
 * Lists each annotated tag once, in the order given. A second ref to the same tag under another name is ignored, so
 * that pushing such a ref cannot cancel a signature. `toSourceRef` maps a local ref to its name in the source
 * repository.
 */
export function parseTagListing(
  lines: readonly string[],
  toSourceRef: (ref: string) => string = (ref) => ref,
): readonly ListedTag[] {
  const tags = new Map<string, ListedTag>();
  for (const line of lines) {
    const [, oid, localRef = '', name = ''] = /^tag ([0-9a-f]{40}) ([^ ]+) (.*)$/s.exec(line) ?? [];
    if (oid === undefined) continue;
    const ref = toSourceRef(localRef);
    if (isTagNamedBy(name, ref)) tags.set(oid, { oid });
    else if (!tags.has(oid)) tags.set(oid, { oid, ref });
  }
  return [...tags.values()];
}
