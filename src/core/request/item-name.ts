// Names the progress items of a request for people. The stored names are part of the JSON output, and cannot change.

const DISPLAY_NAMES = new Map([
  ['beside its archive', 'comparison with the archive'],
  ['going back', 'rollback'],
  ['reference', 'mounts'],
]);

/** The items of a recovery start with their stack, as in `shop, going back`. The deploy's item is named after the stack. */
export const formatItemName = (item: string): string =>
  item.replace(/^([^,]+), \1$/, '$1, services').replace(/(?<=^|, )[^,]+$/, (name) => DISPLAY_NAMES.get(name) ?? name);

const ROUTINE_ITEM =
  /^(?:(?:archive|live data|secrets|first boot|reference|beside its archive)$|(?:volume|folder|file) )/;

/** Whether every restore reports this item. Any other one tells of something that the operator may have to act on. */
export const isRoutineItem = (item: string): boolean => ROUTINE_ITEM.test(item.replace(/^[^\s,]+, /, ''));
