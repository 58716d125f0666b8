// Compares a tag's signed name with its ref. Refs are not signed, so anyone who can push can point one at an old tag.

const TAG_REFS = 'refs/tags/';

/** `ref` is a full ref name. A namespace other than refs/tags/, such as a remote's, may put a prefix before the name. */
export const isTagNamedBy = (name: string, ref: string): boolean =>
  ref.startsWith(TAG_REFS) ? ref === `${TAG_REFS}${name}` : ref.endsWith(`/${name}`);
