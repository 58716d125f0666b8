// Tests whether a folder contains a path, by comparing their text. Links and `..` are not resolved, and the folder must
// have no trailing slash. The root is therefore written as the empty string: the folder `/` contains only itself.

/** A folder is within itself. The root contains every path, absolute or relative. */
export const isWithin = (path: string, folder: string): boolean =>
  folder === '' || path === folder || isStrictlyWithin(path, folder);

/** Excludes the folder itself. The root contains only absolute paths, since the path must start with `FOLDER/`. */
export const isStrictlyWithin = (path: string, folder: string): boolean => path.startsWith(`${folder}/`);
