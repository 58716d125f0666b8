// Names the progress items of a request for people. The stored names are part of the JSON output, and cannot change.

const DISPLAY_NAMES = new Map([
  ['beside its archive', 'comparison with the archive'],
  ['going back', 'rollback'],
  ['reference', 'mounts'],
]);

/** The items of a recovery start with their stack, as in `shop, going back`. */
export const formatItemName = (item: string): string =>
  item.replace(/(?<=^|, )[^,]+$/, (name) => DISPLAY_NAMES.get(name) ?? name);
