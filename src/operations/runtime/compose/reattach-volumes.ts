// Gives a service its anonymous volumes back after its container was removed. Compose passes them on only from a previous
// container, so a placeholder that never starts stands in for it. After a crash, the next diff replaces the placeholder.
import { escapeDollars, parseEscapedProject } from '../../../core/compose/project.ts';
import type { Location } from '../../../core/storage/location.ts';
import { isVolume } from '../../../core/storage/record.ts';
import { listReattachable } from '../../../core/storage/stack-uses.ts';
import type { Use } from '../../../core/storage/uses.ts';
import type { UpInput } from '../../../ports/container-engine.ts';
import type { ConvergeRun } from './converge-run.ts';

/** Returns the services that got a placeholder, and must now be recreated. */
export async function reattachVolumes(
  run: ConvergeRun,
  services: ReadonlySet<string>,
  up: UpInput,
): Promise<readonly string[]> {
  const { deps, desired, evaluated } = run;
  const recorded = deps.state.stack.storage.get(desired.stack)?.uses ?? [];
  const mounts: Use[] = [];
  for (const use of listReattachable(desired, evaluated.index, recorded))
    if (services.has(use.service) && (await mayExist(run, use.location))) mounts.push(use);
  if (mounts.length === 0) return [];
  const model = parseEscapedProject(up.model.text);
  const volumes = mounts.map(({ location }) => location).filter(isVolume);
  const names = [...new Set(mounts.map(({ service }) => service))];
  const toPlaceholder = (name: string) => ({
    image: model.services[name]?.image ?? run.getService(name).image,
    platform: model.services[name]?.platform,
    // The engine refuses to create a container without a command.
    entrypoint: ['true'],
    network_mode: 'none',
    volumes: mounts
      .filter(({ service }) => service === name)
      .map(({ location, target }) => ({
        type: isVolume(location) ? 'volume' : 'bind',
        source: isVolume(location) ? `v${location.name}` : escapeDollars(location.path),
        target: escapeDollars(target),
      })),
  });
  const text = JSON.stringify({
    name: desired.project,
    services: Object.fromEntries(names.map((name) => [name, toPlaceholder(name)])),
    volumes: Object.fromEntries(volumes.map(({ name }) => [`v${name}`, { name, external: true }])),
  });
  for (const { service, target } of mounts) run.note(`giving ${service} its anonymous volume at ${target} back`);
  await deps.engine.up({ ...up, model: { text }, services: names, noStart: true });
  return names;
}

/** The engine refuses to create a container with a folder that is gone. One that cannot be read may still have data. */
async function mayExist({ deps: { hostFiles } }: ConvergeRun, location: Location): Promise<boolean> {
  if (isVolume(location)) return true;
  const host = (await hostFiles.getSides())?.node ?? hostFiles;
  return (await host.stat(location.path).catch(() => undefined)) !== null;
}
