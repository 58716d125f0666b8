// Works out the configs and secrets of a Swarm stack, and where each service gets them. It writes nothing.

import { posix } from 'node:path';
import {
  type ComposeFile,
  type ComposeMount,
  type ComposeProject,
  type ComposeService,
  getFilePath,
  listMounts,
  listServiceFiles,
  type ServiceFile,
} from '../../../core/compose/project.ts';
import type { Place } from '../../../core/spec/diagnostic.ts';
import type { Path } from '../../../core/spec/yaml.ts';
import type { SwarmFileKind } from '../../../core/swarm/desired.ts';
import type { ServiceFiles, SwarmFiles } from '../../../core/swarm/files.ts';
import type { NamedSpec } from '../../../core/swarm/objects.ts';
import { pathWithin } from '../../stack-paths.ts';
import { type Declaration, renderDeclaration } from '../declaration.ts';
import type { Resolution } from '../resolution.ts';
import { convertBind, type MountedFile } from './bind-mounts.ts';
import { type FileDeclaration, FileSet } from './file-set.ts';
import { type FileContent, readDeclaredFile } from './read-content.ts';

export interface SwarmFilesInput {
  /** Compose's final output, with its secrets opened. */
  readonly project: ComposeProject;
  /** The values of the variables that `environment:` names. */
  readonly environment: Readonly<Record<string, string>>;
  readonly salt: string;
  /** Finds a key of the model in the Compose files. */
  readonly locate: (path: Path) => Place | undefined;
}

/** Reports problems with `resolution.block`. The result is then incomplete. */
export function resolveSwarmFiles(resolution: Resolution, input: SwarmFilesInput): Promise<SwarmFiles> {
  return new FileResolver(resolution, input).resolve();
}

class FileResolver {
  readonly #resolution: Resolution;
  readonly #input: SwarmFilesInput;
  readonly #extensions: Declaration['extensions'];
  readonly #files: FileSet;

  constructor(resolution: Resolution, input: SwarmFilesInput) {
    this.#resolution = resolution;
    this.#input = input;
    this.#extensions = renderDeclaration(resolution.stack, resolution.snapshot).extensions;
    this.#files = new FileSet(resolution, input.salt);
  }

  async resolve(): Promise<SwarmFiles> {
    const services = new Map<string, ServiceFiles>();
    for (const [name, service] of Object.entries(this.#input.project.services))
      services.set(name, await this.#resolveService(name, service));
    this.#refuseRepositoryDevices();
    return { files: this.#files.list(), contents: this.#files.contents, services };
  }

  #refuseRepositoryDevices(): void {
    for (const [key, volume] of Object.entries(this.#input.project.volumes ?? {})) {
      const device = String(volume?.driver_opts?.device);
      // Compose makes the path absolute only if the volume names its driver.
      const path = /^\.\.?(?:\/|$)/.test(device) ? device : pathWithin(this.#resolution.treeDir, device);
      if (path === null) continue;
      this.#resolution.block({
        code: 'SWARM_MOUNT_REFUSED',
        summary: `volume ${key} is bound to ${path || 'the repository'}, which the nodes of a Swarm do not have`,
        help: 'use an absolute path that exists on the nodes, or remove `driver_opts`',
        place: this.#locate('volumes', key, 'driver_opts', 'device'),
      });
    }
  }

  #locate(...path: Path): Place {
    return this.#input.locate(path) ?? this.#resolution.stack.place;
  }

  async #resolveService(name: string, service: ComposeService): Promise<ServiceFiles> {
    const { decrypt: decrypts = true, onFileChange } = this.#extensions[name] ?? {};
    if (onFileChange?.kind === 'signal' || onFileChange?.kind === 'ignore')
      this.#resolution.block({
        code: 'SWARM_MOUNT_REFUSED',
        summary: `service ${name} sets \`onFileChange\`, but Swarm cannot change the files of a running task`,
        help: 'remove `onFileChange`: a changed file starts a rolling update',
        place: this.#locate('services', name, 'x-windlass', 'onFileChange'),
      });

    const mounted: MountedFile[] = [];
    for (const use of listServiceFiles(this.#input.project, name)) {
      const Mode = typeof use.mode === 'string' ? Number.parseInt(use.mode, 8) : (use.mode ?? 0o444);
      const target = { Name: getTargetName(use), UID: use.uid || '0', GID: use.gid || '0', Mode };
      mounted.push({ kind: use.kind, name: await this.#addDeclared(use.kind, use.source, decrypts), target });
    }

    const declared = listMounts(this.#input.project, name);
    const targets = [
      ...mounted.map(({ kind, target }) => getFilePath(kind, target.Name)),
      ...declared.map(({ target }) => posix.resolve('/', target)),
      ...(service.tmpfs ?? []).map((line) => posix.resolve('/', line.replace(/:.*/, ''))),
    ];
    const context = { resolution: this.#resolution, files: this.#files, service: name, decrypts, targets };
    const volumes: ComposeMount[] = [];
    for (const [index, volume] of declared.entries()) {
      const converted =
        volume.type === 'bind'
          ? await convertBind({ ...context, place: this.#locate('services', name, 'volumes', index) }, volume)
          : { files: [], volumes: [volume] };
      mounted.push(...converted.files);
      volumes.push(...converted.volumes);
    }

    // `docker stack deploy` sorts them by name too.
    mounted.sort((a, b) => (a.name < b.name ? -1 : Number(a.name > b.name)));
    const select = (kind: SwarmFileKind): readonly MountedFile[] => mounted.filter((file) => file.kind === kind);
    return {
      Configs: select('config').map((file) => ({ ConfigName: file.name, File: file.target })),
      Secrets: select('secret').map((file) => ({ SecretName: file.name, File: file.target })),
      volumes,
    };
  }

  /** Returns the name in the cluster. */
  async #addDeclared(kind: SwarmFileKind, key: string, decrypts: boolean): Promise<string> {
    // A config or secret that is not defined has been reported already, so it is treated as external here.
    const definition = this.#input.project[`${kind}s`]?.[key] ?? { external: true };
    const spec = buildSpec(definition, `${this.#files.namespace}_${key}`);
    const declaration = { kind, key, spec, place: this.#locate(`${kind}s`, key) };
    if (definition.external) return this.#files.addExternal(declaration);
    if (definition.driver) return this.#files.addDriven(declaration);
    const content = definition.file
      ? await readDeclaredFile(this.#resolution, definition.file, { ...declaration, decrypts })
      : this.#readInline(declaration, definition);
    return content ? this.#files.add(declaration, content) : spec.Name;
  }

  /** Any variable may be a secret, so inline content counts as private. */
  #readInline({ kind, key }: FileDeclaration, { environment: variable = '', content = '' }: ComposeFile): FileContent {
    const { environment } = this.#input;
    const value = Object.hasOwn(environment, variable) ? environment[variable] : '';
    return {
      origin: variable ? `the variable ${variable} of ${kind} ${key}` : `the content of ${kind} ${key}`,
      bytes: Buffer.from(variable ? (value ?? '') : content),
      committed: null,
      isDecrypted: false,
    };
  }
}

/** Compose spells out the default target, and `docker stack deploy` does not. The path in the container is the same. */
function getTargetName({ kind, source, target }: ServiceFile): string {
  return !target || (kind === 'secret' && target === `/run/secrets/${source}`) ? source : target;
}

const buildSpec = (definition: ComposeFile, defaultName: string): NamedSpec => ({
  Name: definition.name ?? defaultName,
  Labels: definition.labels ?? {},
  ...(definition.template_driver ? { Templating: { Name: definition.template_driver } } : {}),
  ...(definition.driver ? { Driver: { Name: definition.driver, Options: definition.driver_opts ?? {} } } : {}),
});
