// The windlass.yaml and the credential files that `windlass setup` is about to write.
import { dirname, join } from 'node:path';
import { parse } from 'yaml';
import { getAt } from '../json.ts';
import { editYaml, type YamlEdit } from '../spec/edit-yaml.ts';
import type { Controller } from '../spec/kinds/controller.ts';
import { UsageError } from '../usage-error.ts';

const HEADER = `# After a change, run \`windlass setup\` again: it restarts the service and renews the recovery kit.
apiVersion: windlass/v1
kind: Controller
`;

const COMMENTS: Readonly<Record<string, string>> = {
  state: 'The history, the keys and the local archives.',
  sources: 'Anyone who can push to this branch can become root on this host.',
  overlay: 'Untracked files and data are used from this checkout. Keep it.',
  images: 'Removes the images that Windlass pulled, once nothing needs them.',
  api: 'The dashboard, the API and the webhook.',
  notify: 'Who is told about failures.',
  archives: 'Each archive is also copied to the replicas.',
  trust: 'A restore runs only if the policy that this anchor identifies approves it.',
};

export class Draft {
  readonly path: string;
  text: string;
  /** The content of each file beside the settings, by its path. */
  readonly files: Map<string, string>;

  constructor(path: string, text = HEADER, files?: ReadonlyMap<string, string>) {
    this.path = path;
    this.text = text;
    this.files = new Map(files);
  }

  /** The settings as they stand, without validation. */
  get config(): Controller {
    return parse(this.text, { merge: true }) as Controller;
  }

  copy(): Draft {
    return new Draft(this.path, this.text, this.files);
  }

  /** Sets a value, and throws UsageError if the settings have another one. */
  add(path: YamlEdit['path'], value: unknown): void {
    const present = getAt(this.config, path);
    if (present !== undefined && JSON.stringify(present) !== JSON.stringify(value))
      throw new UsageError(
        `${path.join('.')} already has another value in ${this.path}\n  help     change or remove it there, or omit the flag`,
      );
    this.replace(path, value);
  }

  /** Adds an entry to a list in which each has a name, or replaces the entry of that name. */
  putNamed(path: YamlEdit['path'], list: readonly { name?: string }[] | undefined, entry: { name: string }): void {
    const index = list?.findIndex(({ name }) => name === entry.name) ?? -1;
    if (index < 0) this.replace(path, [...(list ?? []), entry]);
    else if (JSON.stringify(list?.[index]) !== JSON.stringify(entry)) this.replace([...path, index], entry);
  }

  replace(path: YamlEdit['path'], value: unknown): void {
    const section = String(path[0]);
    const comment = section in this.config ? undefined : COMMENTS[section];
    this.text = editYaml(this.path, this.text, [{ path, value }]);
    if (comment) this.text = this.text.replace(`\n${section}:`, `\n\n# ${comment}\n${section}:`);
  }

  locate(name: string): string {
    return join(dirname(this.path), name);
  }

  /** Adds a file beside windlass.yaml, and returns the path by which the settings refer to it. */
  addFile(name: string, content: string): string {
    this.files.set(this.locate(name), `${content.trim()}\n`);
    return this.locate(name);
  }
}
