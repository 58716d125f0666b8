// Writes and reads the reason for which an archive is pinned, which protects it from retention. The sentences are
// stored, so they must not change.

export type ArchivePin =
  /** The stack runs from the archive. */
  | { readonly kind: 'restored'; readonly stack: string }
  /** The archive holds the data that the restore replaced. */
  | { readonly kind: 'safety'; readonly restore: string };

export const formatArchivePin = (pin: ArchivePin): string =>
  pin.kind === 'restored'
    ? `the stack ${pin.stack} is restored from it`
    : `safety archive of the restore ${pin.restore}`;

/** Returns null for a reason that this version does not know. Callers must keep such a pin. */
export function parseArchivePin(text: string): ArchivePin | null {
  const stack = /^the stack (.+) is restored from it$/.exec(text)?.[1];
  if (stack !== undefined) return { kind: 'restored', stack };
  const restore = /^safety archive of the restore (.+)$/.exec(text)?.[1];
  return restore === undefined ? null : { kind: 'safety', restore };
}
