// Keeps each `container_name` working as a host name in a temporary copy of a stack, whose containers cannot have the
// names of the live ones.
import { type ComposeService, parseEscapedProject } from '../compose/project.ts';
import { mapValues } from '../json.ts';

/** Use it only for a copy that shares no network with live containers, which would otherwise reach it under that name. */
export function aliasContainerNames(text: string): string {
  const project = parseEscapedProject(text);
  const services = mapValues(project.services, (service) => {
    const { container_name: alias, network_mode: mode, networks = { default: null } } = service;
    if (!alias || mode) return service;
    return { ...service, networks: mapValues(networks, (attachment) => withAliases(attachment, [alias])) };
  });
  return JSON.stringify({ ...project, services });
}

type Attachment = NonNullable<ComposeService['networks']>[string];

export const withAliases = (attachment: Attachment, aliases: readonly string[]): NonNullable<Attachment> => ({
  ...attachment,
  aliases: [...new Set([...(attachment?.aliases ?? []), ...aliases])],
});
