// Opens the folders of a checkout for writing, and follows no link. Under sudo, the checkout's owner can replace a folder
// with a link at any moment. Root therefore addresses a folder by its descriptor, which keeps naming the one it opened.
import {
  closeSync,
  constants,
  existsSync,
  fchownSync,
  fstatSync,
  lstatSync,
  mkdirSync,
  openSync,
  statSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';

const DESCRIPTORS = '/proc/self/fd';

export class CheckoutFolders {
  /** The path by which each folder is addressed, by the folder's name in the checkout. */
  readonly #paths: Map<string, string>;
  readonly #descriptors: number[] = [];

  constructor(root: string) {
    this.#paths = new Map([['.', root]]);
  }

  /**
   * Returns a path for a file of the checkout, which is valid until `close` is called. It creates the missing folders,
   * and throws if one of the folders is a link.
   */
  locate(file: string): string {
    const folder = dirname(file);
    const path = this.#paths.get(folder) ?? this.#open(folder);
    this.#paths.set(folder, path);
    return `${path}/${basename(file)}`;
  }

  close(): void {
    for (const descriptor of this.#descriptors.splice(0)) closeSync(descriptor);
  }

  #open(folder: string): string {
    const path = this.locate(folder);
    const stats = lstatSync(path, { throwIfNoEntry: false });
    if (stats?.isSymbolicLink()) throw new Error(`${folder} is a symbolic link`);
    if (!stats) mkdirSync(path);
    if (process.getuid?.() !== 0) return path;
    const descriptor = openSync(path, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
    this.#descriptors.push(descriptor);
    if (!stats) inheritOwner(descriptor, dirname(path));
    return existsSync(DESCRIPTORS) ? join(DESCRIPTORS, String(descriptor)) : path;
  }
}

/** Under sudo, gives a new file or folder to the owner of the folder around it. */
export function inheritOwner(descriptor: number, parent: string): void {
  if (process.getuid?.() !== 0) return;
  const { uid, gid } = statSync(parent);
  // The owner is changed only if it differs, because a network file system may have assigned the right owner already,
  // and may refuse any change.
  if (fstatSync(descriptor).uid !== uid) fchownSync(descriptor, uid, gid);
}
