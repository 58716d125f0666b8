// Finds the extended attributes and ACLs that written data lacks. A file system may refuse any attribute, and may add
// its own, such as an SELinux label. Neither is a reason to fail a restore.
//
// No attribute is withheld. A file capability gives a container no more than a setuid file in the same archive would.
// `trusted.overlay.*` acts only when a privileged program mounts the folder as a layer, as Docker in Docker does, and
// its images would be wrong without it. `backups extract` writes for the host's users, so it sets no attribute.
import { hash } from 'node:crypto';
import { fromByteString, toByteString } from '../../core/archive/archive-tree.ts';
import { normalizeEntryName, type TarEntry } from '../../core/archive/tar-listing.ts';

/** An attribute's name, and its value or whatever stands for the value on both sides of a comparison. */
export type Attribute = readonly [name: string, value: string];

export interface AttributedEntry {
  /** Relative to the root, which is `.`. Each character is one byte. */
  readonly path: string;
  readonly attributes: readonly Attribute[];
}

const ACL_NAME = /^system\.posix_acl_(?:access|default)$/;
const MAX_SHARED_LISTS = 1_000;
const MAX_LISTED_NAMES = 10;
const MAX_SHOWN_LENGTH = 100;

/**
 * Whether a helper container needs SYS_ADMIN to set the attribute. A file capability needs only SETFCAP. An SELinux
 * label needs nothing on a host with SELinux, and has no effect on any other.
 */
export const needsAdmin = (name: string): boolean => /^(?:trusted\.|security\.(?!(?:capability|selinux)$))/.test(name);

export const toAttributedEntry = ({ path, attributes }: TarEntry): AttributedEntry => ({
  path: toByteString(normalizeEntryName(path)),
  attributes: attributes
    // An archive may also hold each ACL as text, which no restore reads.
    .filter(([key]) => key.startsWith('xattr.'))
    // tar escapes `=` and `%` in the name of an attribute.
    .map(([key, value]) => [key.slice('xattr.'.length).replace(/%3D|%25/g, decodeURIComponent), value]),
});

/** Stops a write through a helper container that lacks SYS_ADMIN, so that the write can start again with it. */
export class AdminAttributeFound extends Error {}

export const hasAdminAttribute = (entry: TarEntry): boolean =>
  entry.attributes.length > 0 && toAttributedEntry(entry).attributes.some(([name]) => needsAdmin(name));

const toNumber = (text: string): number => hash('sha256', text, 'buffer').readUIntBE(0, 6);

/** Keeps checksums instead of paths and values, because each of millions of files may have an attribute. */
export class ExpectedAttributes {
  /** For the checksum of each path, the JSON of its attributes' names and checksums. */
  readonly #lists = new Map<number, string>();
  /** Most files have the same attributes as many others, and then share one list. */
  readonly #sharedLists = new Map<string, string>();

  get isEmpty(): boolean {
    return this.#lists.size === 0;
  }

  add({ path, attributes }: AttributedEntry): void {
    if (attributes.length === 0) return;
    const list = JSON.stringify(attributes.map(([name, value]) => [name, toNumber(value)]));
    if (this.#sharedLists.size < MAX_SHARED_LISTS && !this.#sharedLists.has(list)) this.#sharedLists.set(list, list);
    this.#lists.set(toNumber(path), this.#sharedLists.get(list) ?? list);
  }

  /** Returns the names of the attributes that the entry lacks, or has with another value. */
  findMissing({ path, attributes }: AttributedEntry): readonly string[] {
    const list = this.isEmpty ? undefined : this.#lists.get(toNumber(path));
    if (list === undefined) return [];
    const values = new Map(attributes);
    return (JSON.parse(list) as [string, number][]).flatMap(([name, checksum]) => {
      const value = values.get(name);
      return value !== undefined && toNumber(value) === checksum ? [] : name;
    });
  }
}

/** Takes the entries that were read back, and sums up what they lack. */
export class AttributeLosses {
  readonly #expected: ExpectedAttributes;
  readonly #losses = new Map<string, { count: number; firstPath: string }>();
  #unlistedCount = 0;

  constructor(expected: ExpectedAttributes) {
    this.#expected = expected;
  }

  add(entry: AttributedEntry): void {
    const { path } = entry;
    for (const subject of new Set(this.#expected.findMissing(entry).map(describeAttribute))) {
      const loss = this.#losses.get(subject);
      if (loss) {
        loss.count++;
        if (path < loss.firstPath) loss.firstPath = path;
      } else if (this.#losses.size < MAX_LISTED_NAMES) this.#losses.set(subject, { count: 1, firstPath: path });
      else this.#unlistedCount++;
    }
  }

  /** Returns one phrase for each attribute's name, such as `attribute user.a of "b" and 2 more`. */
  describe(): readonly string[] {
    const phrases = [...this.#losses].map(([subject, { count, firstPath }]) => {
      const first = firstPath === '.' ? 'the top folder' : `"${shorten(fromByteString(firstPath))}"`;
      return `${subject} of ${first}${count > 1 ? ` and ${count - 1} more` : ''}`;
    });
    return [...phrases.sort(), ...(this.#unlistedCount > 0 ? [`other attributes (${this.#unlistedCount})`] : [])];
  }
}

const describeAttribute = (name: string): string => (ACL_NAME.test(name) ? 'ACL' : `attribute ${shorten(name)}`);

/** Also escapes control characters, because a container chose the name. */
const shorten = (name: string): string =>
  JSON.stringify(name.length > MAX_SHOWN_LENGTH ? `…${name.slice(-MAX_SHOWN_LENGTH)}` : name).slice(1, -1);
