// Removes services from the Compose project of a temporary copy of a stack, and lets the others run without them.
import type { Draft } from '../compose/edit-model.ts';
import type { ComposeProject } from '../compose/project.ts';
import { withDependencies } from './only-services.ts';

export function leaveOutServices(original: ComposeProject, names: readonly string[]): ComposeProject {
  const project = structuredClone(original) as Draft<ComposeProject>;
  for (const name of names.filter((name) => Object.hasOwn(project.services, name))) {
    handOverNetwork(project, name);
    delete project.services[name];
    for (const service of Object.values(project.services)) {
      delete service.depends_on?.[name];
      if (service.links) service.links = service.links.filter((link) => link.split(':')[0] !== name);
      for (const key of ['pid', 'ipc'] as const) if (service[key] === `service:${name}`) delete service[key];
    }
  }
  return project;
}

/**
 * Moves a removed service's networks to one of the services that shared its network namespace, as those behind a VPN
 * do. They then still reach each other on localhost, and are still reached under the removed service's names.
 */
function handOverNetwork(project: Draft<ComposeProject>, name: string): void {
  const guests = Object.entries(project.services).filter(([, { network_mode: mode }]) => mode === `service:${name}`);
  const countDependencies = (guest: string): number => withDependencies(project, [guest]).length;
  // The service with the fewest dependencies takes over, because it waits for none of the others.
  const [first, ...others] = guests.toSorted(([a], [b]) => countDependencies(a) - countDependencies(b));
  if (!first) return;
  const [heir, service] = first;
  const { networks = { default: null } } = project.services[name] ?? {};
  delete service.network_mode;
  service.networks = Object.fromEntries(
    Object.entries(networks).map(([key, attachment]) => [key, { aliases: [...(attachment?.aliases ?? []), name] }]),
  );
  for (const [, other] of others) other.network_mode = `service:${heir}`;
}
