// The judge of G1: plain Compose starts a commit from a fresh clone, as a project of its own.
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { listActive } from '../model/project.ts';
import { getService } from '../system/engine.ts';
import { run } from '../system/run.ts';
import { getProfileFlags, takeSubnet, type Version, type World } from '../system/world.ts';
import { readView, type View } from './views.ts';

/** Runs `docker compose up` in a clone, and waits until the one-shot services have ended. */
export async function composeUp(
  world: World,
  { project }: Version,
  { clone, name, variables = {} }: { clone: string; name: string; variables?: object },
): Promise<void> {
  const { invocation, site } = world;
  const engine = world.engines.local!;
  const folder = join(clone, site.folder);
  for (const [file, text] of Object.entries(invocation.files)) writeFileSync(join(folder, file), text);
  const flags = [...(name === site.folder ? [] : ['-p', name]), ...invocation.flags, ...getProfileFlags(project)];
  const command = ['docker', 'compose', '--progress', 'quiet', ...flags, 'up', '--detach', '--build'];
  await run(command, folder, { ...invocation.variables, ...variables });
  const oneShots = listActive(project).filter(({ isOneShot }) => isOneShot);
  for (const container of await engine.listContainers(name))
    if (oneShots.some((service) => service.name === getService(container)))
      await engine.call('POST', `/containers/${container.Id}/wait`);
}

export class PlainCompose {
  readonly #world: World;
  readonly #subnet = takeSubnet();
  readonly #viewsByTree = new Map<string, View>();

  constructor(world: World) {
    this.#world = world;
  }

  async readView(version: Version): Promise<View> {
    const { repository, site } = this.#world;
    const tree = await repository.git('rev-parse', `${version.commit}:${site.folder}`, `${version.commit}:shared`);
    const view = this.#viewsByTree.get(tree) ?? (await this.#start(version));
    this.#viewsByTree.set(tree, view);
    return view;
  }

  /** Keeps the network, which is slow to create, and the volumes, whose content is in no view. */
  async #start(version: Version): Promise<View> {
    const world = this.#world;
    const engine = world.engines.local!;
    const [clone, name] = [join(world.folder, 'plain'), `${world.id}-plain`];
    const variables = { SUBNET: this.#subnet, HOST_DATA: join(world.folder, 'plain-data') };
    await world.repository.cloneTo(clone, version.commit);
    await composeUp(world, version, { clone, name, variables });
    const view = await readView(engine, name, version.project);
    await Promise.all(view.map(({ id }) => engine.call('DELETE', `/containers/${id}?force=1&v=1`)));
    rmSync(clone, { recursive: true });
    const silent = view.find(({ sight }) => sight === null);
    if (silent) throw new Error(`${silent.service} does not answer with plain Compose`);
    return view;
  }
}
