// Prepares the project that a job inherits from. The deploy has done that unless the job's service gets no container,
// because its profile is not enabled or it has no replicas.
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { findBuilder } from '../../core/images/pins.ts';
import type { Model } from '../../core/state/desired.ts';
import { LABELS } from '../../core/state/labels.ts';
import type { JobProject } from '../../hooks/engine-ports.ts';
import type { OperationContext } from '../context.ts';
import { recordBuiltImages } from '../images/built-images.ts';
import { loadPinnedModel } from '../images/pin-model.ts';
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
  if (name === null || (active && active.replicas > 0)) return deployed;
  const project = active ? deployed : await ctx.resolver.resolveForJob(stack, snapshot, name, signal);
  if (project.desired.decrypted && !desired.swarm) await writePlaintext(ctx.deps, project.desired);
  const image = project.desired.services.find((service) => service.name === name)?.image ?? '';
  // A migration must run the very image that the servers get, which may not be the one that the tag points to.
  const server = desired.services.find((service) => service.replicas > 0 && service.image === image);
  if (server) return { ...project, model: copyImage(deployed.model, server.name, project.model, name) };
  // A build needs the declared names of the images.
  const model = active ? await (resolved.unpinned ?? resolved).model(signal) : project.model;
  await buildImage(ctx, { ...project, model }, image, signal);
  return project;
}

function copyImage(from: Model, server: string, to: Model, service: string): Model {
  type Project = { services: Record<string, { image?: string | undefined }> };
  const project = JSON.parse(to.text) as Project;
  const image = (JSON.parse(from.text) as Project).services[server]?.image;
  if (!image || image === project.services[service]?.image) return to;
  project.services[service] = { ...project.services[service], image };
  return { ...to, text: JSON.stringify(project) };
}

async function buildImage(
  { deps, observer }: OperationContext,
  { desired, model }: JobProject,
  image: string,
  signal: AbortSignal,
): Promise<void> {
  const builder = desired.swarm ? undefined : findBuilder(desired, image);
  if (!builder) return;
  if (findObservedImage(await observer.observe('known'), image)?.labels[LABELS.build] === builder.build?.digest) return;
  const { stack, project, projectDir } = desired;
  await deps.engine.build({ project, projectDir, model, services: [builder.name], signal });
  recordBuiltImages(deps, stack, [image], await observer.observe('known'));
}
