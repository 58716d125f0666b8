// Prepares the Compose project from which a job takes its service's settings. The deploy has already done that unless
// the service gets no container, because its profile is not enabled or it has no replicas.

import { editModel } from '../../core/compose/edit-model.ts';
import { parseEscapedProject, parseProject } from '../../core/compose/project.ts';
import { findBuilder } from '../../core/images/pins.ts';
import { listOutdatedBuilds } from '../../core/images/required-images.ts';
import type { Model } from '../../core/state/desired.ts';
import type { JobProject } from '../../hooks/engine-ports.ts';
import type { OperationContext } from '../context.ts';
import { buildServices } from '../images/build-services.ts';
import { loadPinnedModel } from '../images/pin-model.ts';
import { findIndirectAccess } from '../mounted-files/indirect-access.ts';
import { writePlaintext } from '../sops/plaintext.ts';
import type { HookSubject } from './load-revision.ts';

export async function prepareJobProject(
  ctx: OperationContext,
  { stack, snapshot, resolved }: HookSubject,
  name: string | null,
  signal: AbortSignal,
): Promise<JobProject> {
  const { desired } = resolved;
  const deployed = { desired, model: await loadPinnedModel(ctx, resolved, signal) };
  const active = desired.services.find((service) => service.name === name);
  const project = name === null || active ? deployed : await ctx.resolver.resolveForJob(stack, snapshot, name, signal);
  // A commit that changes only hooks deploys nothing, so no deploy may have checked this job.
  const refusal = await findIndirectAccess(ctx.deps, {
    stack,
    snapshot,
    desired: project.desired,
    readProject: async () => parseProject(project.model.text),
    observe: () => ctx.observer.observe('known'),
  });
  if (refusal) throw refusal;
  if (name === null || (active && active.replicas > 0)) return deployed;
  if (project.desired.decrypted && !desired.swarm) await writePlaintext(ctx.deps, project.desired);
  const image = project.desired.services.find((service) => service.name === name)?.image ?? '';
  // A migration must run the very image that the servers get, which may not be the one that the tag points to.
  const server = desired.services.find((service) => service.replicas > 0 && service.image === image);
  if (server) return { ...project, model: copyImage(deployed.model, server.name, project.model, name) };
  const builder = desired.swarm ? undefined : findBuilder(project.desired, image);
  const outdated = builder ? listOutdatedBuilds(project.desired, [builder], await ctx.observer.observe('known')) : [];
  if (outdated.length === 0) return project;
  const model = active ? await (resolved.unpinned ?? resolved).model(signal) : project.model;
  await buildServices(ctx, { stack, desired: project.desired, model }, outdated, { signal, note: () => {} });
  return project;
}

function copyImage(from: Model, server: string, to: Model, service: string): Model {
  const image = parseEscapedProject(from.text).services[server]?.image;
  if (!image || image === parseEscapedProject(to.text).services[service]?.image) return to;
  return editModel(to, ({ services }) => Object.assign(services[service] ?? {}, { image }));
}
