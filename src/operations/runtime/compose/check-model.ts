// Finds out whether `docker compose up` would refuse a stack's model, so that no container is stopped for it. The checks
// need nothing on the host: no image, network, volume or project folder.

import { listServiceFiles } from '../../../core/compose/project.ts';
import { Fault } from '../../../core/fault.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';

/** Throws COMPOSE_INVALID. Compose reads the model as `up` will get it, which is not what it read from the files. */
export async function checkModel(deps: Dependencies, evaluated: EvaluatedStack, signal: AbortSignal): Promise<void> {
  const { project, services, swarm } = evaluated.resolved.desired;
  if (swarm) return;
  const text = await evaluated.resolved.modelText(signal);
  const folder = await deps.files.scratch();
  try {
    const { directory } = folder;
    await deps.engine.resolve({
      project,
      directory,
      files: [],
      text,
      isModel: true,
      profiles: ['*'],
      environment: {},
      signal,
    });
  } finally {
    await folder.dispose();
  }
  await checkFileVariables(
    evaluated,
    services.flatMap(({ name, replicas }) => (replicas > 0 ? name : [])),
    signal,
  );
}

/** Throws COMPOSE_INVALID if a config or secret names an unset variable, which Compose notices only at the start. */
export async function checkFileVariables(
  { stack: { layout }, resolved }: EvaluatedStack,
  services: Iterable<string>,
  signal: AbortSignal,
): Promise<void> {
  // Even if other env files take the place of `.env`, `up` may find the variable in the project folder's `.env`.
  if (resolved.unminted.length > 0 || (layout.kind === 'compose' && layout.envFiles)) return;
  const project = await resolved.project(signal);
  for (const service of services)
    for (const { kind, source, definition } of listServiceFiles(project, service)) {
      const { environment: variable = '' } = definition;
      // Only Compose can look up a name that interpolation does not accept.
      if (!/^[A-Za-z_]\w*$/.test(variable)) continue;
      const { environment = {} } = await (resolved.unpinned ?? resolved).model(signal);
      if (Object.hasOwn(environment, variable)) continue;
      throw new Fault(
        'COMPOSE_INVALID',
        `${kind} ${source} of service ${service} needs the unset variable ${variable}`,
        {
          data: { service, variable, cure: `set ${variable} in the project's .env, or in \`vars\`` },
        },
      );
    }
}
