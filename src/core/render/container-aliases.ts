// Keeps each `container_name` working as a host name in a temporary copy of a stack, whose containers cannot have the
// names of the live ones.
import { parseEscapedProject } from '../compose/project.ts';

/** Use it only for a copy that shares no network with live containers, which would otherwise reach it under that name. */
export function aliasContainerNames(text: string): string {
  const project = parseEscapedProject(text);
  const services = Object.entries(project.services).map(([name, service]) => {
    const { container_name: alias, network_mode: mode, networks = { default: null } } = service;
    if (!alias || mode) return [name, service];
    const attachments = Object.entries(networks).map(([key, attachment]) => [
      key,
      { ...attachment, aliases: [...new Set([...(attachment?.aliases ?? []), alias])] },
    ]);
    return [name, { ...service, networks: Object.fromEntries(attachments) }];
  });
  return JSON.stringify({ ...project, services: Object.fromEntries(services) });
}
