// The resolve stage that replaces mounted SOPS files with their plaintext. It checks that each can be decrypted, and writes nothing.

import { join } from 'node:path';
import { type ComposeProject, type ComposeService, parseProject, unescapeDollars } from '../../core/compose/project.ts';
import type { ContainerJob } from '../../core/hook/job.ts';
import { parseJobMount, toComposeMount } from '../../core/hook/mount.ts';
import { digestContent } from '../../core/render/content-digests.ts';
import {
  type DecryptedBind,
  type DecryptedMounts,
  jobVolumesKey,
  withDecryptedMounts,
} from '../../core/render/mounts/decrypted-mounts.ts';
import type { DecryptedFile, DesiredService } from '../../core/state/desired.ts';
import { locateBindSource } from '../../core/state/relative-bind.ts';
import { listContainerJobs } from '../mounted-files/stack-mounts.ts';
import { type Declaration, renderDeclaration } from '../resolve/declaration.ts';
import type { Resolution } from '../resolve/resolution.ts';
import { getProjectDir, pathWithin } from '../stack-paths.ts';
import { decryptOrBlock } from './decrypt.ts';
import { findEncrypted, type MountedCiphertext, needsDecryption } from './find-encrypted.ts';
import { digestCiphertext, getDecryptedDir } from './plaintext.ts';

type Section = 'secrets' | 'configs';

/**
 * The mounts to decrypt, kept from the first of this stage's two runs in a resolve. Only the first Compose model has
 * the declared mount sources: the second has the folders that a restore created.
 */
const plans = new WeakMap<Resolution, DecryptedMounts>();

export async function mountDecryptedFiles(resolution: Resolution, model: string): Promise<string> {
  // Swarm gets the plaintext through its API, so none is written to a host.
  if (resolution.stack.runtime === 'swarm') return model;
  const mounts = plans.get(resolution) ?? (await new MountPlanner(resolution).plan(parseProject(model)));
  plans.set(resolution, mounts);
  return withDecryptedMounts(model, mounts);
}

class MountPlanner {
  readonly #resolution: Resolution;
  readonly #extensions: Declaration['extensions'];
  readonly #mounts: DecryptedMounts = { binds: [], secrets: new Map(), configs: new Map() };
  readonly #files = new Map<string, DecryptedFile>();
  readonly #keepsCiphertext = new Set<string>();

  constructor(resolution: Resolution) {
    this.#resolution = resolution;
    this.#extensions = renderDeclaration(resolution.stack, resolution.snapshot).extensions;
  }

  async plan(project: ComposeProject): Promise<DecryptedMounts> {
    const resolution = this.#resolution;
    await this.#keepDeployedCiphertext(project);
    for (const [name, service] of Object.entries(project.services))
      this.#mounts.binds.push(...(await this.#planBinds(name, service)));
    for (const job of listContainerJobs({ stack: resolution.stack, snapshot: resolution.snapshot }))
      await this.#planJob(job);
    await this.#planSection(project, 'secrets');
    await this.#planSection(project, 'configs');
    if (this.#files.size > 0) {
      const decrypted = [...this.#files.values()];
      resolution.contextFields = { ...resolution.contextFields, decrypted };
      resolution.desiredFields = { ...resolution.desiredFields, decrypted };
    }
    return this.#mounts;
  }

  async #keepDeployedCiphertext(project: ComposeProject): Promise<void> {
    const { deps, stack } = this.#resolution;
    for (const service of deps.store.applied(stack.name)?.desired.services ?? []) {
      if (!project.services[service.name] || this.#decrypts(service.name) !== undefined) continue;
      const file = await findDeployedCiphertext(this.#resolution, service);
      if (!file) continue;
      this.#keepsCiphertext.add(service.name);
      this.#resolution.warn({
        code: 'FILE_ENCRYPTED',
        summary: `service ${service.name} was deployed with the ciphertext of ${file.name}, so its mounts are not decrypted`,
        help: 'set `x-windlass.decrypt` of the service to `true` or `false`; otherwise decryption starts when that mount changes',
      });
    }
  }

  #decrypts(service: string): boolean | undefined {
    return this.#keepsCiphertext.has(service) ? false : this.#extensions[service]?.decrypt;
  }

  async #planBinds(
    service: string,
    { volumes = [], secrets = [], configs = [] }: ComposeService,
  ): Promise<DecryptedBind[]> {
    if (this.#decrypts(service) === false) return [];
    const binds: DecryptedBind[] = [];
    const normalize = (target = ''): string => join(target, '.');
    const targets = [...volumes, ...secrets, ...configs].map(({ target }) => normalize(target));
    for (const volume of volumes) {
      if (volume.type !== 'bind' || !volume.source) continue;
      const { source, target: declaredTarget } = volume;
      const deeperTargets = targets.filter((target) => target.length > normalize(volume.target).length);
      const isData = !volume.read_only && !this.#decrypts(service);
      for (const file of await findEncrypted(this.#resolution, source, isData)) {
        const target = file.subpath === '' ? declaredTarget : join(declaredTarget, file.subpath);
        if (deeperTargets.some((deeper) => pathWithin(deeper, target) !== null) || !needsDecryption(file)) continue;
        // Refuse an untracked encrypted file in a writable folder. Otherwise a container could read any stack's secrets
        // by copying their ciphertext into its data folder.
        if (file.oid === null && file.subpath !== '' && isData)
          this.#block(
            file,
            `is encrypted and is in a host folder that a container can write to`,
            'mount the folder with `:ro`, or set `x-windlass.decrypt` of the service to `true` or `false`',
          );
        else binds.push({ service, declaredTarget, target, source: await this.#add(source, file) });
      }
    }
    return binds;
  }

  /**
   * Plans the decryption of a hook job's own `volumes`. The mounts that the job inherits from its service are already
   * rewritten in the model.
   */
  async #planJob(job: ContainerJob): Promise<void> {
    const { deps, stack, desiredFields } = this.#resolution;
    const layout = { ...desiredFields, projectDir: getProjectDir(deps.settings.stateDir, stack) };
    const declared = job.volumes ?? [];
    const volumes = declared.flatMap((line) => toComposeMount(line, (path) => locateBindSource(layout, path)) ?? []);
    const binds = await this.#planBinds(job.service ?? '', { volumes });
    if (binds.length === 0) return;
    const rewritten = [
      ...declared.filter((line) => !binds.some(({ target }) => target === parseJobMount(line)?.target)),
      ...binds.map(({ source, target }) => `${source}:${target}:ro`),
    ];
    const decryptedJobVolumes = { ...desiredFields.decryptedJobVolumes, [jobVolumesKey(job)]: rewritten };
    this.#resolution.desiredFields = { ...desiredFields, decryptedJobVolumes };
  }

  async #planSection(project: ComposeProject, section: Section): Promise<void> {
    for (const [name, definition] of Object.entries(project[section] ?? {})) {
      const wantsPlaintext = Object.entries(project.services)
        .filter(([, service]) => service[section]?.some(({ source }) => source === name))
        .map(([service]) => this.#decrypts(service) !== false);
      if (!definition.file || !wantsPlaintext.includes(true)) continue;
      const source = definition.file;
      for (const file of await findEncrypted(this.#resolution, source)) {
        if (file.subpath !== '')
          this.#block(file, `is encrypted and is in the folder ${section}.${name}`, 'mount the folder under `volumes`');
        else if (wantsPlaintext.includes(false))
          this.#block(
            file,
            `is used as ${section}.${name} by services with and without \`decrypt: false\``,
            `declare the file under a second name in \`${section}\` for the service that decrypts it itself`,
          );
        else this.#mounts[section].set(name, await this.#add(source, file));
      }
    }
  }

  /** Checks that the file can be decrypted, records it, and returns the path where its plaintext will be written. */
  async #add(mountSource: string, file: MountedCiphertext): Promise<string> {
    const { deps, stack, treeDir, hostFiles } = this.#resolution;
    const { name, bytes, oid, executable } = file;
    const source = join(mountSource, file.subpath);
    const directory = getDecryptedDir(deps.settings.stateDir, stack.name);
    const path = join(directory, pathWithin(treeDir, source) ?? source);
    if (!this.#files.has(path)) await decryptOrBlock(this.#resolution, file, 'mount');
    // Register an untracked overlay file as an input, so that archives hold its ciphertext and a restored stack
    // decrypts it too.
    const repositoryPath = deps.hostFiles.overlay === null ? null : pathWithin(deps.hostFiles.overlay, source);
    if (oid === null && repositoryPath !== null && !hostFiles.has(source))
      hostFiles.set(source, { path: source, repositoryPath, kind: 'secret' });
    this.#files.set(path, { path, name, source, oid, executable, digest: digestCiphertext(bytes, executable) });
    return path;
  }

  #block({ name }: MountedCiphertext, problem: string, help: string): void {
    const place = { file: name, line: 0, column: 0 };
    this.#resolution.block({ code: 'FILE_ENCRYPTED', summary: `${name} ${problem}`, help, place });
  }
}

/**
 * A service that already runs with encrypted mounts may decrypt for itself, and an upgrade must not recreate it. Returns one
 * such file, or null if there is none or the mounted content changed.
 */
async function findDeployedCiphertext(
  resolution: Resolution,
  service: DesiredService,
): Promise<MountedCiphertext | null> {
  const { deps, stack, treeDir } = resolution;
  const decrypted = deps.store.applied(stack.name)?.desired.decrypted ?? [];
  if (service.mounts.some(({ source }) => decrypted.some(({ path }) => path === unescapeDollars(source)))) return null;
  let found: MountedCiphertext | null = null;
  for (const { source, digest } of service.mounts) {
    const current = digestContent({ treeDir, files: stack.files, salt: '' }, source);
    const file = current === null ? undefined : (await findEncrypted(resolution, source)).find(needsDecryption);
    if (file && current !== digest) return null;
    found ??= file ?? null;
  }
  return found;
}
