// Reads `required: false` in `depends_on`, with which Compose starts a service although its dependency has failed.

import type { ComposeProject } from './project.ts';

export const isOptionalDependency = ({ services }: ComposeProject, service: string, dependency: string): boolean =>
  services[service]?.depends_on?.[dependency]?.required === false;

/** Whether some services wait for the completion of this one-shot, and none of them requires it to succeed. */
export function isOptionalOneShot({ services }: ComposeProject, name: string): boolean {
  const rules = Object.values(services)
    .map((service) => service.depends_on?.[name])
    .filter((rule) => rule?.condition === 'service_completed_successfully');
  return rules.length > 0 && rules.every((rule) => rule?.required === false);
}
