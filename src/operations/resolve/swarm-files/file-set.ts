// Collects the configs and secrets of one stack, checks them against Swarm's limits and names them.

import { createHash } from 'node:crypto';
import { extname } from 'node:path';
import { MIN_FILE_SECRET_LENGTH } from '../../../core/render/secrets/secret-values.ts';
import { formatSize } from '../../../core/size.ts';
import type { Place } from '../../../core/spec/diagnostic.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import type { DesiredSwarmFile, SwarmFileKind } from '../../../core/swarm/desired.ts';
import { buildFileName, FILE_LABEL } from '../../../core/swarm/file-names.ts';
import { NAMESPACE_LABEL, type NamedSpec } from '../../../core/swarm/objects.ts';
import type { Resolution } from '../resolution.ts';
import type { FileContent } from './read-content.ts';

/** Swarm accepts only content that is smaller. */
const SIZE_LIMITS: Readonly<Record<SwarmFileKind, number>> = { config: 1000 * 1024, secret: 500 * 1024 };

export interface FileDeclaration {
  readonly kind: SwarmFileKind;
  readonly key: string;
  /** The spec with the declared name, to which no digest of the content has been added yet. */
  readonly spec: NamedSpec;
  readonly place: Place;
}

export class FileSet {
  readonly contents = new Map<string, Uint8Array>();
  readonly namespace: string;
  readonly #files = new Map<string, DesiredSwarmFile>();
  readonly #resolution: Resolution;
  readonly #salt: string;

  constructor(resolution: Resolution, salt: string) {
    this.#resolution = resolution;
    this.#salt = salt;
    this.namespace = getProjectName(resolution.stack.name);
  }

  list(): readonly DesiredSwarmFile[] {
    return [...this.#files].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, file]) => file);
  }

  /** The `add` methods return the name in the cluster. */
  addExternal({ kind, key, spec }: FileDeclaration): string {
    return this.#put({ kind, key, spec: { Name: spec.Name }, isExternal: true });
  }

  /** A driver looks the value up by the secret's name, so that name must stay. */
  addDriven(declaration: FileDeclaration): string {
    const { kind, key, spec } = declaration;
    this.contents.set(spec.Name, new Uint8Array());
    return this.#put({ kind, key, spec: this.#label(declaration), isExternal: false });
  }

  add(declaration: FileDeclaration, content: FileContent): string {
    const { kind, key } = declaration;
    const { bytes, committed, isDecrypted } = content;
    this.#checkSize(declaration, content);
    const text = kind === 'secret' ? Buffer.from(bytes).toString().trim() : '';
    if (committed === null && text.length >= MIN_FILE_SECRET_LENGTH) this.#resolution.hide(text, `secret ${key}`);
    // The name in the cluster includes a hash, which must not reveal private content. A config from git is hashed as it
    // is, and an encrypted file by its ciphertext. Anything else needs the salt, which is lost with the state folder.
    const publicBytes = isDecrypted || kind === 'config' ? committed : null;
    const labeled = this.#label(declaration);
    const Name = buildFileName({
      plainName: labeled.Name,
      // The extension decides how the plaintext of a SOPS file is formatted.
      definition: [kind, labeled, isDecrypted ? extname(content.origin) : null],
      bytes: publicBytes ?? bytes,
      salt: publicBytes ? null : this.#salt,
    });
    this.contents.set(Name, bytes);
    const digest =
      publicBytes && !isDecrypted ? { contentDigest: createHash('sha256').update(bytes).digest('hex') } : {};
    return this.#put({ kind, key, spec: { ...labeled, Name }, isExternal: false, ...digest });
  }

  #label({ key, spec }: FileDeclaration): NamedSpec {
    return { ...spec, Labels: { ...spec.Labels, [NAMESPACE_LABEL]: this.namespace, [FILE_LABEL]: key } };
  }

  #put(file: DesiredSwarmFile): string {
    this.#files.set(`${file.kind}/${file.spec.Name}`, file);
    return file.spec.Name;
  }

  #checkSize({ kind, place }: FileDeclaration, { origin, bytes }: FileContent): void {
    if (bytes.length === 0)
      this.#resolution.block({
        code: 'SWARM_FILE_INVALID',
        summary: `${origin} is empty, and Swarm accepts no empty ${kind}`,
        help: 'give it content (a line break is enough), or remove it',
        place,
      });
    else if (bytes.length >= SIZE_LIMITS[kind])
      this.#resolution.block({
        code: 'SWARM_FILE_INVALID',
        summary: `${origin} is too large for a Swarm ${kind}`,
        detail: `it has ${formatSize(bytes.length)}, and must be smaller than ${SIZE_LIMITS[kind] / 1024} KiB`,
        help: 'put it into the image, a volume or an absolute path that exists on every node',
        place,
      });
  }
}
